# Authorization: the privileges of built-in roles, user-defined roles and identities.
setup:
  - |
    Collection.create({ name: "A", history_days: 1, indexes: { byN: { terms: [{ field: "n" }] } } })
    Collection.create({ name: "B" })
    Collection.create({ name: "P", alias: "People" })
    Role.create({ name: "nothing" })
    Role.create({ name: "reader", privileges: { resource: "A", actions: { read: true } } })
    Role.create({ name: "writer", privileges: [
      { resource: "A", actions: { create: true, write: true, delete: true, read: true } }] })
    Role.create({ name: "odd", privileges: [
      { resource: "A", actions: { read: "d => d.n == 1", history_read: false } },
      { resource: "twice", actions: { call: "n => n > 0" } }] })
    Role.create({ name: "even", privileges: [
      { resource: "A", actions: { read: "doc => doc.n == 2", create: "d => d.n == 2 && d.id != null",
        create_with_id: "(d) => d.id == \"77\"", write: "(old, new) => old.n == 2 && new.n == 4",
        delete: "d => d.n == 4" } }] })
    Role.create({ name: "past", privileges: { resource: "A", actions: { history_read: true } } })
    Role.create({ name: "fails", privileges: [
      { resource: "A", actions: { read: "d => abort(\"no\")", create: "d => d.x.y",
        write: "(a, b, c) => true", delete: "d => 1" } }] })
    Role.create({ name: "looks", privileges: [
      { resource: "A", actions: { read: "d => B.byId(\"1\")!.open && twice(d.n) == 2" } }] })
    Role.create({ name: "spies", privileges: [
      { resource: "A", actions: { read: "d => Key.all().count() == 0 && !Role.byName(\"odd\").exists()" } }] })
    Role.create({ name: "schema", privileges: [
      { resource: "Collection", actions: { read: true, create: "d => d.name == \"C\"" } },
      { resource: "Key", actions: { create: true, read: "k => true" } },
      { resource: "Function", actions: { create: true, read: true } }] })
    Role.create({ name: "person", membership: { resource: "People", predicate: "p => p.active" },
      privileges: [{ resource: "A", actions: { read: "d => d.owner == Query.identity()" } },
        { resource: "mine", actions: { call: true } }] })
    Function.create({ name: "twice", body: "n => n * 2" })
    Function.create({ name: "deep", body: "() => A.all().count()", role: "reader" })
    Function.create({ name: "make", body: "n => A.create({ n: n }).n", role: "writer" })
    Function.create({ name: "mine", body: "() => Query.identity()!.id", role: "server" })
    Role.create({ name: "boss", membership: [{ resource: "P", predicate: "p => p.boss" }],
      privileges: [{ resource: "A", actions: { read: true } }] })
    Role.create({ name: "broken", membership: [{ resource: "P", predicate: "p => p.nothing.more" }],
      privileges: [{ resource: "B", actions: { read: true } }] })
  - |
    A.create({ id: "1", n: 1 })
    A.create({ id: "2", n: 2 })
    B.create({ id: "1", open: true })
    P.create({ id: "1", active: true })
    P.create({ id: "2", active: false })
    P.create({ id: "3", active: true, boss: true })
    A.create({ id: "3", n: 3, owner: P("1") })
cases:
  # Built-in roles
  - {query: "A.create({ n: 9 }).n", as: server, is: 9}
  - {query: "A.create({ n: 9 })", as: server-readonly, fails: permission_denied, message: "Insufficient privileges to perform the action."}
  - {query: "[A.all().count(), A.byN(1).count(), Collection.all().count()]", as: server-readonly, is: [3, 1, 3]}
  - {query: "[Key.all().count(), Role.all().count(), Role.byName(\"odd\").exists()]", as: server-readonly, is: [0, 0, false]}
  - {query: "twice(2)", as: server-readonly, fails: permission_denied}
  - {query: "[A.all().count(), A(1).exists(), A(1)?.n]", as: client, is: [0, false, null]}
  - {query: "A.byN(1)", as: client, fails: permission_denied, message: "Insufficient privileges to read from collection A."}
  - {query: "A.create({ n: 9 })", as: client, fails: permission_denied}
  - {query: "Role.create({ name: \"x\" })", as: server, fails: permission_denied}
  - {query: "Collection.create({ name: \"X\" }).name", as: server, is: X}
  - {query: "Database.create({ name: \"X\" })", as: server, fails: permission_denied}
  - {query: "Token.all().count()", as: server, is: 0}

  # A role with the read privilege
  - {query: "[A.all().count(), A(1).n, A.byN(2).first()!.n, B.all().count()]", as: "@role/reader", is: [3, 1, 2, 0]}
  - {query: "A(1)", as: "@role/nothing", tagged: {"@ref": {"coll": {"@mod": A}, "id": "1", "exists": false, "cause": "permission denied"}}}
  - {query: "A(1).n", as: "@role/nothing", fails: permission_denied}
  - {query: "A(1)!", as: "@role/nothing", fails: null_value, message: "Null value, due to permission denied"}
  - {query: "A(9).n", as: "@role/nothing", fails: permission_denied}
  - {query: "[A(9), Role.byName(\"x\")]", as: client, tagged: [{"@ref": {"coll": {"@mod": A}, "id": "9", "exists": false, "cause": "permission denied"}}, {"@ref": {"coll": {"@mod": Role}, "name": x, "exists": false, "cause": "permission denied"}}]}
  - {query: "A(9).n", as: "@role/odd", fails: permission_denied}
  - {query: "A(9).n", as: "@role/reader", fails: document_not_found}
  - {query: "[A(1).exists(), A(1) == null, A(1)?.n, A(1) ?? 5]", as: "@role/nothing", is: [false, true, null, 5]}
  - {query: "A.byN(1)", as: "@role/nothing", fails: permission_denied, message: "Insufficient privileges to read from collection A."}
  - {query: "A.all().eventSource()", as: "@role/nothing", fails: permission_denied, message: "Insufficient privileges to read from collection A."}
  - {query: "Set.single(A(1)).eventSource()", as: "@role/nothing", fails: permission_denied}
  - {query: "[A.all().toArray(), A.where(.n > 0).toArray(), A.firstWhere(.n > 0)]", as: "@role/nothing", is: [[], [], null]}
  - {query: "A.create({ n: 1 })", as: "@role/reader", fails: permission_denied}
  - {query: "A(1)!.update({ n: 1 })", as: "@role/reader", fails: permission_denied}
  - {query: "A(9)!.delete()", as: "@role/reader", fails: document_not_found}
  - {query: "A(1).delete()", as: "@role/reader", fails: permission_denied}
  - {query: "twice(2)", as: "@role/reader", fails: permission_denied}
  - {query: "[Collection.all().count(), A.definition.exists(), Key.all().count(), Token.all().count()]", as: "@role/reader", is: [0, false, 0, 0]}
  - {query: "Collection.create({ name: \"X\" })", as: "@role/reader", fails: permission_denied}

  # Predicates
  - {query: "[A.all().map(.n).toArray(), A(1).exists(), A(2).exists(), A.byN(1).count(), A.byN(2).count()]", as: "@role/odd", is: [[1], true, false, 1, 0]}
  - {query: "at (Time.now().subtract(1, \"second\")) { A(1).exists() }", as: "@role/odd", is: false}
  - {query: "at (Time.now().subtract(1, \"second\")) { A(1).exists() }", as: "@role/past", is: true}
  - {query: "[A(1).exists(), A.all().count()]", as: "@role/past", is: [false, 0]}
  # An index lookup requires `read`, even in the past. Reading past documents requires `history_read`.
  - {query: "at (Time.now().subtract(1, \"second\")) { A.all().count() }", as: "@role/past", is: 3}
  - {query: "at (Time.now().subtract(1, \"second\")) { A.byN(1).count() }", as: "@role/past", fails: permission_denied}
  - {query: "at (Time.now().subtract(1, \"second\")) { A.byN(1).count() }", as: "@role/reader", is: 0}
  - {queries: ["Role.byName(\"past\")!.update({ privileges: { resource: \"A\", actions: { read: true, history_read: true } } })", "at (Time.now().subtract(1, \"second\")) { A.byN(1).count() }"], as: "@role/past", is: 1}
  - {query: "A.create({ n: 2 })!.n", as: "@role/even", is: 2}
  - {query: "A.create({ n: 3 })", as: "@role/even", fails: permission_denied}
  - {query: "A.create({ id: \"77\", n: 2 })!.id", as: "@role/even", is: "77"}
  - {query: "A.create({ id: \"78\", n: 2 })", as: "@role/even", fails: permission_denied}
  - {query: "A.create({ id: \"1\", n: 2 })", as: "@role/even", fails: permission_denied}
  - {query: "A.create({ id: \"77\", n: 2 })", as: "@role/writer", fails: permission_denied}
  - {query: "A(2)!.update({ n: 4 })", as: "@role/even", tagged: {"@ref": {"coll": {"@mod": A}, "id": "2", "exists": false, "cause": "permission denied"}}}
  - {query: "A(2)!.update({ n: 5 })", as: "@role/even", fails: permission_denied}
  - {query: "A(1).update({ n: 4 })", as: "@role/even", fails: permission_denied, message: "Insufficient privileges to perform the action."}
  - {query: "A(2)!.replace({ n: 4 })\nA(2).delete()", as: "@role/even", fails: permission_denied}
  - {query: "A(2)!.delete()", as: "@role/even", fails: permission_denied}
  - {query: "let d = A.create({ n: 5 })\nd.update({ n: 6 })\nd.delete()\nA.all().count()", as: "@role/writer", is: 3}

  # Any predicate result other than true denies access.
  - {query: "A(1).exists()", as: "@role/fails", is: false}
  - {query: "A.create({ n: 1 })", as: "@role/fails", fails: permission_denied}
  - {query: "A(1).update({ n: 1 })", as: "@role/fails", fails: permission_denied}
  - {query: "A(1).delete()", as: "@role/fails", fails: permission_denied}
  - {query: "A.all().map(.n).toArray()", as: "@role/looks", is: [1]}
  - {query: "B(1).exists()", as: "@role/looks", is: false}
  - {query: "A.all().count()", as: "@role/spies", is: 3}

  # Functions
  - {query: "twice(2)", as: "@role/odd", is: 4}
  - {query: "twice(-2)", as: "@role/odd", fails: permission_denied}
  - {query: "[deep(), make(7)]", as: server, is: [3, 7]}
  - {queries: ["Role.byName(\"nothing\")!.update({ privileges: [{ resource: \"deep\", actions: { call: true } }] })", "[deep(), A.all().count()]"], as: "@role/nothing", is: [3, 0]}
  - {queries: ["Role.byName(\"nothing\")!.update({ privileges: [{ resource: \"make\", actions: { call: true } }, { resource: \"A\", actions: { read: false } }] })", "[make(7), A.all().count()]"], as: "@role/nothing", is: [7, 0]}
  - {query: "Function.byName(\"deep\")!.update({ role: \"admin\" })", as: server, fails: constraint_failure, failures: [[[[role]], "Cannot grant a function admin permissions using the server role."]]}

  # Schema documents
  - {query: "Collection.create({ name: \"C\" }).name", as: "@role/schema", is: C}
  - {query: "Collection.create({ name: \"D\" })", as: "@role/schema", fails: permission_denied}
  - {query: "Collection.all().count()", as: "@role/schema", is: 3}
  - {query: "Key.create({ role: \"client\" }).secret.length > 30", as: "@role/schema", is: true}
  - {query: "Function.create({ name: \"up\", body: \"() => 1\", role: \"admin\" })", as: "@role/schema", fails: constraint_failure}
  - {query: "A.definition!.update({ history_days: 2 })", as: "@role/schema", fails: permission_denied}
  - {query: "A.definition!.delete()", as: "@role/schema", fails: permission_denied}

  # Identities
  - {query: "[Query.identity() == P(\"1\"), Query.token(), A.all().map(.n).toArray()]", as: "@doc/P/1", is: [true, null, [3]]}
  - {query: "[A.all().count(), B.all().count()]", as: "@doc/People/1", is: [1, 0]}
  - {query: "A.all().count()", as: "@doc/P/2", is: 0}
  - {query: "A.all().count()", as: "@doc/P/3", is: 3}
  - {query: "B.all().count()", as: "@doc/P/3", is: 0}
  - {query: "mine()", as: "@doc/P/1", is: "1"}
  - {query: "mine()", as: "@doc/P/2", fails: permission_denied}
  - {queries: ["Credential.create({ document: P(\"1\") })\nCredential.create({ document: P(\"2\") })", "[Credential.all().map(.document.id).toArray(), Credential.byDocument(P(\"1\")).exists(), Credential.byDocument(P(\"2\")).exists()]"], as: "@doc/P/1", is: [["1"], true, false]}
  - {queries: ["Credential.create({ document: P(\"1\") })", "Credential.byDocument(P(\"1\"))!.delete()"], as: "@doc/P/1", fails: permission_denied}
  - {queries: ["Token.create({ document: P(\"1\") })\nToken.create({ document: P(\"1\") })\nToken.create({ document: P(\"2\") })", "let mine = Token.byDocument(P(\"1\")).toArray()\nlet all = Token.all().count()\nmine.forEach(.delete())\n[mine.length, all, Token.byDocument(P(\"2\")).count(), Token.all().count()]"], as: "@doc/P/1", is: [2, 2, 0, 0]}
  - {queries: ["Token.create({ id: 5, document: P(\"2\") })", "Token(5).delete()"], as: "@doc/P/1", fails: permission_denied}
  - {queries: ["Token.create({ id: 5, document: P(\"1\") })", "Token(5).update({ data: { a: 1 } })"], as: "@doc/P/1", fails: permission_denied}
  - {query: "Query.identity()", as: server, is: null}

  # A role keeps its privileges when the resource is renamed.
  - {queries: ["Function.byName(\"twice\")!.update({ name: \"double\" })", "double(2)"], as: "@role/odd", is: 4}
  - {queries: ["A.definition.update({ name: \"Z\" })", "Z.all().count()"], as: "@role/reader", is: 3}
  - {queries: ["Role.byName(\"reader\")!.update({ name: \"lector\" })", "deep()"], is: 3}
  - queries:
      - "AccessProvider.create({ name: \"a\", issuer: \"a\", jwks_uri: \"https://a\", roles: [\"odd\", { role: \"even\", predicate: \"x => true\" }] })\nAccessProvider.create({ name: \"b\", issuer: \"b\", jwks_uri: \"https://a\", roles: \"odd\" })"
      - "Role.byName(\"odd\")!.update({ name: \"o\" })\nRole.byName(\"even\")!.update({ name: \"e\" })"
      - "AccessProvider.all().map(.roles).toArray()"
    is: [[o, {role: e, predicate: "x => true"}], o]

  # Internal fields cannot be written by queries.
  - {query: "Key.create({ role: \"client\", secret_hash: \"x\" })", fails: constraint_failure, failures: [[[[secret_hash]], "Unexpected field provided"]]}
  - {queries: ["Credential.create({ document: P(\"1\") })", "Credential.byDocument(P(\"1\"))!.update({ password_hash: \"x\" })"], fails: constraint_failure, failures: [[[[password_hash]], "Unexpected field provided"]]}
  - {queries: ["Key.create({ role: \"client\" })", "Key.all().first()!.update({ secret_hash: \"x\" })"], fails: constraint_failure}
  - {queries: ["Credential.create({ document: P(\"1\"), password: \"a\" })", "Credential.byDocument(P(\"1\"))!.update({ password: \"b\" })", "let c = Credential.byDocument(P(\"1\"))!\n[c.verify(\"a\"), c.verify(\"b\")]"], is: [false, true]}
  - {queries: ["Credential.create({ document: P(\"1\"), password: \"a\" })", "Credential.byDocument(P(\"1\"))!.replace({ document: P(\"1\") }).verify(\"a\")"], is: true}
  - {queries: ["Set.sequence(0, 62).forEach(n => Role.create({ name: \"m\" + n, membership: [{ resource: \"People\" }] }))", "Role.create({ name: \"one\", membership: { resource: \"People\" } }).name"], is: one}
  - {queries: ["Set.sequence(0, 63).forEach(n => Role.create({ name: \"m\" + n, membership: [{ resource: \"People\" }] }))", "Role.create({ name: \"one\", membership: { resource: \"People\" } })"], fails: constraint_failure, failures: [[[[]], "The maximum number of roles per resource (64) have been exceeded. Merge or delete roles whose membership names this collection."]]}

  # Creating a document with a given ID requires `create` and either `create_with_id` or `history_write`.
  # A document that the caller cannot read can be neither updated nor deleted.
  - {queries: ["Role.create({ name: \"ids\", privileges: { resource: \"A\", actions: { create: true, read: true, history_write: true } } })", "A.create({ id: 50 }).id"], as: "@role/ids", is: "50"}
  - {queries: ["Role.create({ name: \"ids\", privileges: { resource: \"A\", actions: { read: true, history_write: true } } })", "A.create({ id: 50 })"], as: "@role/ids", fails: permission_denied}
  - {queries: ["Role.create({ name: \"ids\", privileges: { resource: \"A\", actions: { create: true, read: true, history_write: \"(doc, ts, action, data) => doc.id == 50 && ts == Time.now() && action == 'create' && data.data.n == 1\" } } })", "A.create({ id: 50, n: 1 }).id"], as: "@role/ids", is: "50"}
  - {queries: ["Role.create({ name: \"ids\", privileges: { resource: \"A\", actions: { create: true, read: true, history_write: \"(doc, ts, action, data) => data.data.n == 1\" } } })", "A.create({ id: 50, n: 2 })"], as: "@role/ids", fails: permission_denied}
  - {queries: ["Role.create({ name: \"ids\", privileges: { resource: \"Key\", actions: { create: true, read: true } } })", "Key.create({ id: 50, role: \"client\" })"], as: "@role/ids", fails: permission_denied}
  - {queries: ["Role.create({ name: \"ids\", privileges: { resource: \"A\", actions: { create_with_id: true, read: true } } })", "A.create({ id: 50 })"], as: "@role/ids", fails: permission_denied}
  - {queries: ["Role.create({ name: \"ids\", privileges: { resource: \"A\", actions: { create_with_id: true, create: true, read: true } } })", "A.create({ id: 50 }).id"], as: "@role/ids", is: "50"}
  - {queries: ["Role.create({ name: \"blind\", privileges: { resource: \"A\", actions: { write: true, delete: true } } })", "A(1).update({ n: 5 })"], as: "@role/blind", fails: permission_denied}
  - {queries: ["Role.create({ name: \"blind\", privileges: { resource: \"A\", actions: { write: true, delete: true } } })", "A(1).delete()"], as: "@role/blind", fails: permission_denied}
  - {queries: ["Role.create({ name: \"blind\", privileges: { resource: \"A\", actions: { write: true, delete: true } } })", "[A(1).exists(), A(1)?.delete(), A(9)?.update({})]"], as: "@role/blind", is: [false, null, null]}
