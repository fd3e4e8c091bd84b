# Definitions that refer to each other, field paths, and what indexes and constraints contain.
setup:
  - 'Collection.create({ name: "Memo" })'
  - 'Collection.create({ name: "Shelf" })'
  - 'Function.create({ name: "triple", body: "n => n * 3" })'
cases:
  # A field can refer to a key, a token or a credential, and only to the kind that it names.
  - queries:
      - 'Memo.definition.update({ fields: { slot: { signature: "Ref<Key>" } } })'
      - 'Memo.create({ slot: Key.create({ role: "server" }) }).slot.role'
    is: server
  - queries:
      - 'Memo.definition.update({ fields: { slot: { signature: "Ref<Token>" } } })'
      - 'Memo.create({ slot: Token.create({ document: Shelf.create({}) }) }).exists()'
    is: true
  - queries:
      - 'Memo.definition.update({ fields: { slots: { signature: "Array<Ref<Credential>?>" } } })'
      - 'Memo.create({ slots: [Credential.create({ document: Shelf.create({}) })] }).slots.length'
    is: 1
  - queries:
      - 'Memo.definition.update({ fields: { slot: { signature: "Ref<Token>" } } })'
      - 'Memo.create({ slot: Key.create({ role: "server" }) })'
    fails: constraint_failure
  - queries:
      - 'Memo.definition.update({ fields: { a: { signature: "Ref<Key> | Ref<Token>" } } })'
      - 'Memo.create({ a: Key.create({ role: "server" }) }).id'
      - >-
        Memo.definition.update({
          fields: { a: null, token: { signature: "Ref<Token>?" }, key: { signature: "Ref<Key>?" } },
          migrations: [{ split: { field: ".a", to: [".key", ".token"] } }] })
      - 'Memo.all().map(m => [m.key.role, m.token]).first()'
    is: [server, null]

  # `X.definition` is stored as a reference, which follows a rename. The result of `byName` is not.
  - {query: 'Memo.create({ about: Shelf.definition }).about.name', is: Shelf}
  - {query: 'Memo.create({ about: [{ f: triple.definition }] }).about[0].f.body', is: n => n * 3}
  - {query: 'Memo.create({ about: Collection.byName("Shelf") })', fails: invalid_type}
  - queries:
      - 'Memo.create({ id: 1, about: Shelf.definition })'
      - 'Shelf.definition.update({ name: "Rack" })'
      - '[Memo(1)!.about.name, Memo(1)!.about == Rack.definition]'
    is: [Rack, true]
  - queries:
      - 'Memo.create({ id: 1, about: Shelf.definition })'
      - 'Shelf.definition.delete()'
      - 'Memo.create({ about: Memo(1)!.about }).about.exists()'
    is: false
  - queries:
      - 'Memo.definition.update({ indexes: { byAbout: { terms: [{ field: ".about" }] } } })'
      - 'Memo.create({ about: Shelf.definition })'
      - '[Memo.byAbout(Shelf.definition).map(.about.name).toArray(), Memo.byAbout(Memo.definition).count()]'
    is: [[Shelf], 0]
  - query: 'Memo.create({ about: $0 }).about.name'
    values: [{"@ref": {name: Shelf, coll: {"@mod": Collection}}}]
    is: Shelf

  # `mva` looks into nested arrays, in indexes and in unique constraints.
  - queries:
      - 'Memo.definition.update({ indexes: { byTag: { terms: [{ field: ".tags", mva: true }] } } })'
      - 'Memo.create({ tags: ["red", ["teal", ["sand"]]] })'
      - '["red", "teal", "sand", ["sand"]].map(tag => Memo.byTag(tag).count())'
    is: [1, 1, 1, 0]
  - queries:
      - >-
        Memo.definition.update({ computed_fields: { tags: { body: "m => ['red', ['teal']]" } },
          indexes: { byTag: { terms: [{ field: ".tags", mva: true }] } } })
      - 'Memo.create({})'
      - 'Memo.byTag("teal").count()'
    is: 1
  - queries:
      - 'Memo.definition.update({ constraints: [{ unique: [{ field: ".tags", mva: true }] }] })'
      - 'Memo.create({ tags: [["red"]] })'
      - 'Memo.create({ tags: ["red"] })'
    fails: constraint_failure

  # A path may begin with a bracket, and a key may use any string syntax.
  - queries:
      - >-
        Memo.definition.update({ indexes: { byZip: { terms: [{ field: "['zip code']" }] } } })
      - 'Memo.create({ "zip code": 7 })'
      - 'Memo.byZip(7).count()'
    is: 1
  - queries:
      - >-
        Memo.definition.update({ constraints: [{ unique: ['[ "a\\tb" ] /* the second */ [0x1]'] }] })
      - 'Memo.create({ "a\tb": [1, 2] })'
      - 'Memo.create({ "a\tb": [3, 2] })'
    fails: constraint_failure
  - queries:
      - 'Memo.definition.update({ fields: { a: { signature: "Int" } } })'
      - 'Memo.create({ a: 1 })'
      - >-
        Memo.definition.update({ fields: { a: null, b: { signature: "Int" } },
          migrations: [{ move: { field: "['a']", to: "['b']" } }] })
      - 'Memo.all().first()!.b'
    is: 1
  - query: 'Collection.create({ name: "Zed", constraints: [{ unique: ["%%"] }] })'
    fails: constraint_failure
    failures: [[[[constraints, 0, unique]], "Value `%%` is not a valid FQL path expression."]]
  - query: 'Collection.create({ name: "Zed", constraints: [{ unique: [{ field: "a" }, { field: "ts" }] }] })'
    fails: constraint_failure
    failures: [[[[constraints, 0, unique]], "`ts` is not supported as a unique constraint value."]]

  # A unique constraint checks only the terms that a write adds.
  - queries:
      - &duplicates 'Memo.create({ id: 1, label: "saw" }); Memo.create({ id: 2, label: "saw" })'
      - &constraint 'Memo.definition.update({ constraints: [{ unique: [".label"] }] })'
      - 'Memo(1)!.update({ stock: 3 }); Memo(1)!.replace({ label: "saw", stock: 2 }).stock'
    is: 2
  - {queries: [*duplicates, *constraint, 'Memo.create({ label: "saw" })'], fails: constraint_failure}
  - queries: [*duplicates, *constraint, 'Memo(1)!.update({ label: "axe" }).update({ label: "saw" })']
    fails: constraint_failure
  - queries: [*duplicates, *constraint, 'Memo(1)!.delete(); Memo.create({ id: 1, label: "saw" })']
    fails: constraint_failure

  # References to roles and databases must hold at the end of the query, and not before.
  - query: |
      Function.create({ name: "audit", body: "() => 7", role: "auditor" })
      Role.create({ name: "auditor", privileges: [] }).name
    is: auditor
  - query: 'triple.definition.update({ role: "auditor" }); Role.create({ name: "auditor" }).name'
    is: auditor
  - query: 'Key.create({ role: "auditor" }); Role.create({ name: "auditor" }).name'
    is: auditor
  - query: 'Key.create({ role: "admin", database: "child" }); Database.create({ name: "child" }).name'
    is: child
  - queries:
      - &used_role 'Role.create({ name: "r" }); triple.definition.update({ role: "r" })'
      - 'Role.byName("r")!.delete(); triple.definition.update({ role: null }).role'
    is: null
  - {queries: [*used_role, 'Role.byName("r")!.delete(); 1'], fails: constraint_failure}
  - query: 'triple.definition.update({ role: "r" }); Role.create({ name: "r" }).delete()'
    fails: constraint_failure

  # A definition must be expressible in a schema file.
  - query: >-
      Role.create({ name: "clerk", privileges: [
        { resource: "Memo", actions: { read: true } }, { resource: "Memo", actions: { delete: true } }] })
    fails: invalid_schema
    message_lines: ["Duplicate privileges `Memo`"]
  - query: >-
      Role.create({ name: "clerk", membership: [
        { resource: "Memo" }, { resource: "Memo", predicate: "m => m.a" }] })
    fails: invalid_schema
    message_lines: ["Duplicate membership `Memo`"]
  - queries:
      - 'Role.create({ name: "clerk", membership: [{ resource: "Memo" }, { resource: "Shelf" }] })'
      - 'Memo.definition.delete(); Shelf.definition.update({ name: "Memo" })'
    fails: invalid_schema
  - {query: 'triple.definition.update({ signature: "(a: Int, b: Int) => Int" })', fails: invalid_schema}

  # Only comments may follow a lambda.
  - {query: 'Function.create({ name: "halve", body: "n => n / 2;" })', fails: constraint_failure}
  - {query: 'Function.create({ name: "halve", body: "n => n / 2 // half" }).name', is: halve}
  - {query: 'Memo.definition.update({ computed_fields: { a: { body: "m => 1;" } } })', fails: constraint_failure}
  - query: 'Memo.definition.update({ constraints: [{ check: { name: "c", body: "(.a) ;\n" } }] })'
    fails: constraint_failure
  - query: 'Role.create({ name: "r", privileges: { resource: "triple", actions: { call: "n => true;" } } })'
    fails: constraint_failure

  # The targets of a split must hold every old value.
  - queries:
      - 'Memo.definition.update({ fields: { level: { signature: "Double | Date" } } })'
      - 'Memo.create({ level: 0.5 })'
      - >-
        Memo.definition.update({
          fields: { level: null, note: { signature: "String" }, ratio: { signature: "Double" } },
          migrations: [{ split: { field: ".level", to: [".note", ".ratio"] } },
            { backfill: { field: ".note", value: "''" } }, { backfill: { field: ".ratio", value: "0.0" } }] })
    fails: invalid_schema

  # In a document that lacks the source of a move, a value at the target stays if it has the type.
  - queries:
      - >-
        Memo.definition.update({ fields: { a: { signature: "Int?" } }, wildcard: "Any",
          indexes: { by: { terms: [{ field: ".a" }] } } })
      - '[{ id: 1, b: "other" }, { id: 2, b: 7 }, { id: 3, a: 7, b: 8 }].map(Memo.create)'
      - >-
        Memo.definition.update({ fields: { a: null, b: { signature: "Int?" } },
          indexes: { by: { terms: [{ field: ".b" }] } },
          migrations: [{ move: { field: ".a", to: ".b" } }] })
      - '[Memo.all().map(.data).toArray(), Memo.by(7).count()]'
    is: [[{_b: other}, {b: 7}, {b: 7, _b: 8}], 2]

  # The same holds for the targets of a split.
  - queries:
      - 'Memo.definition.update({ fields: { a: { signature: "Int | String?" } }, wildcard: "Any" })'
      - '[{ id: 1, b: 7 }, { id: 2, c: "s" }, { id: 3, c: true }].map(Memo.create)'
      - >-
        Memo.definition.update({
          fields: { a: null, b: { signature: "Int?" }, c: { signature: "String?" } },
          migrations: [{ split: { field: ".a", to: [".b", ".c"] } }] })
      - 'Memo.all().map(.data).toArray()'
    is: [{b: 7}, {c: s}, {_c: true}]

  # The source of a split must be in the live schema, even if a target replaces its parent.
  - queries:
      - 'Memo.create({ a: { x: "text" } })'
      - >-
        Memo.definition.update({ fields: { a: { signature: "Int?" }, c: { signature: "Date?" } },
          wildcard: "Any", migrations: [{ split: { field: ".a.x", to: [".a", ".c"] } }] })
    fails: invalid_schema

  # A required field cannot be dropped while it is declared, even next to a wildcard.
  - queries:
      - 'Memo.definition.update({ fields: { a: { signature: "{ x: Int, *: Any }" } } })'
      - 'Memo.create({ a: { x: 1 } })'
      - 'Memo.definition.update({ migrations: [{ drop: { field: ".a.x" } }] })'
    fails: invalid_schema
