# Scenarios for child databases, run by test_databases.py. Each step is one request.
#
# with:    the secret (default: the root secret, `secret`); {name} is a result saved earlier
# query:   the query, in which {name} is also replaced
# is:      the expected result; or `fails`: the expected error code, 401 for a rejected secret
# save_as: saves the result under a name

- fact: A child database has its own collections, functions and documents
  steps:
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {query: 'Database.create({ name: "b" }).exists()', is: true}
    - {with: 'secret:a:admin', query: 'Collection.create({ name: "Thing", indexes: { byN: { terms: [{ field: "n" }] } } }).name', is: Thing}
    - {with: 'secret:b:admin', query: 'Collection.create({ name: "Thing", constraints: [{ unique: ["n"] }] }).name', is: Thing}
    - {query: 'Collection.byName("Thing").exists()', is: false}
    - {query: 'Thing.all()', fails: unbound_variable}
    - {with: 'secret:a:admin', query: 'Thing.create({ id: 1, n: 7 }).n', is: 7}
    - {with: 'secret:a:server', query: 'Thing.create({ id: 2, n: 7 }).n', is: 7}
    - {with: 'secret:a:server', query: 'Thing.byN(7).count()', is: 2}
    - {with: 'secret:b:server', query: 'Thing.byN(7)', fails: invalid_function_invocation}
    - {with: 'secret:b:server', query: 'Thing.all().count()', is: 0}
    - {with: 'secret:b:server', query: 'Thing.create({ id: 1, n: 7 }).n', is: 7}
    - {with: 'secret:b:server', query: 'Thing.create({ n: 7 })', fails: constraint_failure}
    - {with: 'secret:b:admin', query: 'Function.create({ name: "f", body: "x => x + 1" }).name', is: f}
    - {with: 'secret:b:server', query: 'f(1)', is: 2}
    - {with: 'secret:a:server', query: 'f(1)', fails: unbound_variable}

- fact: Databases nest, and each lists only its direct children
  steps:
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', query: 'Database.create({ name: "b" }).name', is: b}
    - {with: 'secret:a/b:admin', query: 'Database.create({ name: "c" }).name', is: c}
    - {with: 'secret:a/b/c:admin', query: 'Collection.create({ name: "Deep" }).name', is: Deep}
    - {with: 'secret:a/b/c:server-readonly', query: 'Deep.all().count()', is: 0}
    - {query: 'Database.all().map(.name).toArray()', is: [a]}
    - {with: 'secret:a:admin', query: 'Database.all().map(.name).toArray()', is: [b]}
    - {with: 'secret:a:admin', query: 'Database.byName("c").exists()', is: false}
    - {with: 'secret:b:admin', query: '1', fails: 401}
    - {with: 'secret:a/c:admin', query: '1', fails: 401}
    - {with: 'secret:a/b/c/d:admin', query: '1', fails: 401}
    - {with: 'secret:a/:admin', query: '1', fails: 401}

- fact: A database definition behaves like any other document
  steps:
    - {query: 'let d = Database.create({ name: "a", priority: 3, data: { team: "x" } }); [d.name, d.priority, d.data.team, d.global_id.length > 10]', is: [a, 3, x, true]}
    - {query: 'Database.byName("a")!.global_id', save_as: id}
    - {query: 'Database.create({ name: "b", global_id: "mine" })', fails: constraint_failure}
    - {query: 'Database.create({ name: "b" }).name', is: b}
    - {query: 'Database.create({ name: "a" })', fails: constraint_failure}
    - {query: 'Database.create({ name: "a b" })', fails: constraint_failure}
    - {query: 'Database.where(.priority == 3).map(.name).toArray()', is: [a]}
    - {query: 'Database.firstWhere(.name == "b")!.name', is: b}
    - {query: 'Database.byName("a")!.update({ data: { team: "y" } }).data.team', is: y}
    - {query: 'Database.byName("a")!.update({ name: "b" })', fails: constraint_failure}
    - {query: 'Database.byName("a")!.update({ name: "c" }).name', is: c}
    - {query: '[Database.byName("a").exists(), Database.byName("c")!.global_id == "{id}"]', is: [false, true]}
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:c:server', query: 'Database.create({ name: "x" })', fails: permission_denied}

- fact: A key created in the parent for a child acts in the child and survives its renaming
  steps:
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {query: 'Key.create({ role: "admin", database: "missing" })', fails: constraint_failure}
    - {query: 'Key.create({ role: "admin", database: "a" }).secret', save_as: key}
    - {query: 'Key.create({ role: "seller", database: "a" }).secret', save_as: seller}
    - {with: '{key}', query: 'Collection.create({ name: "Thing" }).name', is: Thing}
    - {with: '{seller}', query: '1', fails: 401}
    - {with: '{key}', query: 'Role.create({ name: "seller", privileges: { resource: "Thing", actions: { create: true } } }).name', is: seller}
    - {with: '{seller}', query: 'Thing.create({}).exists()', is: false}
    - {with: '{seller}', query: 'Key.all().count()', is: 0}
    - {with: '{key}', query: '[Thing.all().count(), Key.all().count(), Database.all().count()]', is: [1, 0, 0]}
    - {query: 'Database.byName("a")!.update({ name: "b" }).name', is: b}
    - {with: '{key}', query: 'Thing.all().count()', is: 1}
    - {query: 'Key.all().map(.database).toArray()', is: [b, b]}
    - {with: '{key}:server', query: 'Thing.all().count()', is: 1}
    - {with: '{key}:b:server', query: '1', fails: 401}
    - {query: 'Database.byName("b")!.delete().exists()', is: false}
    - {with: '{key}', query: '1', fails: 401}
    - {query: 'Key.all().count()', is: 0}
    - {query: 'Database.create({ name: "b" }).name', is: b}
    - {with: '{key}', query: '1', fails: 401}
    - {with: 'secret:b:admin', query: 'Collection.all().count()', is: 0}

- fact: The role of a key for a child is resolved in the child
  steps:
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {query: 'Role.create({ name: "seller" }).name', is: seller}
    - {with: 'secret:a:admin', query: 'Role.create({ name: "seller" }).name', is: seller}
    - {query: 'Key.create({ role: "seller", database: "a" }).secret', save_as: below}
    - {query: 'Key.create({ role: "seller" }).secret', save_as: here}
    - {query: 'Role.byName("seller")!.update({ name: "clerk" }).name', is: clerk}
    - {query: 'Key.all().map(.role).toArray()', is: [seller, clerk]}
    - {with: '{below}', query: '1', is: 1}
    - {with: '{here}', query: '1', is: 1}
    - {query: 'Key.firstWhere(.role == "clerk")!.delete().exists()', is: false}
    - {query: 'Role.create({ name: "seller" }).name', is: seller}
    - {query: 'Role.byName("seller")!.delete().exists()', is: false}
    - {with: '{below}', query: '1', is: 1}

- fact: A key created in a child acts there, and an admin key also in its descendants
  steps:
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', query: 'Database.create({ name: "b" }).name', is: b}
    - {with: 'secret:a:admin', query: 'Collection.create({ name: "Here" }).name', is: Here}
    - {with: 'secret:a/b:admin', query: 'Collection.create({ name: "Below" }).name', is: Below}
    - {with: 'secret:a/b:admin', query: 'Below.create({ id: 1 }).id.toString()', is: "1"}
    - {with: 'secret:a:admin', query: 'Key.create({ role: "admin" }).secret', save_as: admin}
    - {with: 'secret:a:admin', query: 'Key.create({ role: "server" }).secret', save_as: server}
    - {with: 'secret:a:admin', query: 'Key.create({ role: "server", database: "b" }).secret', save_as: below}
    - {with: '{admin}', query: 'Here.all().count()', is: 0}
    - {with: '{server}', query: 'Here.all().count()', is: 0}
    - {with: '{below}', query: 'Below.all().count()', is: 1}
    - {with: '{below}', query: 'Here.all().count()', fails: unbound_variable}
    - {with: '{admin}:b:server', query: 'Below.all().count()', is: 1}
    - {with: '{admin}:a:server', query: '1', fails: 401}
    - {with: '{admin}:a/b:server', query: '1', fails: 401}
    - {with: '{server}:b:server', query: '1', fails: 401}
    - {with: '{server}:b:@doc/Below/1', query: '1', fails: 401}
    - {with: 'secret:a:admin', query: 'Key.all().count()', is: 3}
    - {query: 'Key.all().count()', is: 0}
    - {with: 'secret:a:admin', query: 'Database.byName("b")!.delete().exists()', is: false}
    - {with: '{below}', query: '1', fails: 401}
    - {with: '{admin}', query: 'Key.all().count()', is: 2}

- fact: Logins, roles and document identities belong to their database
  steps:
    - {query: 'Database.create({ name: "a" }); Collection.create({ name: "P" }).name', is: P}
    - {query: 'P.create({ id: 1, who: "root" }).who', is: root}
    - {with: 'secret:a:admin', query: 'Collection.create({ name: "P" }); Role.create({ name: "in", membership: { resource: "P" }, privileges: { resource: "P", actions: { read: "p => p == Query.identity()" } } }).name', is: in}
    - {with: 'secret:a:admin', query: 'let p = P.create({ id: 1, who: "child" }); P.create({ id: 2 }); Credential.create({ document: p, password: "long enough" }).exists()', is: true}
    - {with: 'secret:a:admin', query: 'Credential.byDocument(P(1))!.login("long enough").secret', save_as: token}
    - {with: '{token}', query: '[Query.identity()!.who, P.all().count()]', is: [child, 1]}
    - {with: '{token}:a:admin', query: '1', fails: 401}
    - {with: 'secret:a:@doc/P/1', query: 'P.all().map(.who).toArray()', is: [child]}
    - {with: 'secret:a:@role/in', query: 'P.all().count()', is: 0}
    - {with: 'secret:@role/in', query: '1', fails: 401}
    - {query: 'Credential.byDocument(P(1)).exists()', is: false}
    - {query: '[Token.all().count(), Credential.all().count(), Role.all().count()]', is: [0, 0, 0]}
    - {query: 'Database.byName("a")!.delete().exists()', is: false}
    - {with: '{token}', query: '1', fails: 401}

- fact: Deleting a database deletes its descendants
  steps:
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', query: 'Database.create({ name: "b" }).name', is: b}
    - {with: 'secret:a/b:admin', query: 'Key.create({ role: "admin" }).secret', save_as: key}
    - {with: '{key}', query: '1', is: 1}
    - {query: 'Database.byName("a")!.delete().exists()', is: false}
    - {with: '{key}', query: '1', fails: 401}
    - {with: 'secret:a/b:admin', query: '1', fails: 401}
    - {query: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', query: 'Database.all().count()', is: 0}
    - {with: '{key}', query: '1', fails: 401}

- fact: A cursor is valid only in its own database
  steps:
    - {query: 'Database.create({ name: "a" }); Collection.create({ name: "N" }).name', is: N}
    - {with: 'secret:a:admin', query: 'Collection.create({ name: "N" }).name', is: N}
    - {query: 'Set.sequence(0, 5).forEach(n => N.create({ n: n }))', is: null}
    - {with: 'secret:a:admin', query: 'Set.sequence(0, 5).forEach(n => N.create({ n: 10 + n }))', is: null}
    - {query: 'N.all().pageSize(2).paginate().after', save_as: cursor}
    - {with: 'secret:a:admin', query: 'N.all().pageSize(2).paginate().after', save_as: below}
    - {query: 'Set.paginate("{cursor}").data.map(.n)', is: [2, 3]}
    - {with: 'secret:a:admin', query: 'Set.paginate("{below}").data.map(.n)', is: [12, 13]}
    - {with: 'secret:a:admin', query: 'Set.paginate("{cursor}")', fails: invalid_cursor}
    - {query: 'Set.paginate("{below}")', fails: invalid_cursor}

- fact: A protected database and its descendants reject changes that lose data
  steps:
    - {query: 'Database.create({ name: "a", protected: true }).protected', is: true}
    - {with: 'secret:a:admin', query: 'Database.create({ name: "b" }); Database.create({ name: "c", protected: false }).name', is: c}
    - {with: 'secret:a:admin', query: 'Query.isEnvProtected()', is: true}
    - {with: 'secret:a/b:admin', query: 'Query.isEnvProtected()', is: true}
    - {with: 'secret:a/c:admin', query: 'Query.isEnvProtected()', is: false}
    - {with: 'secret:a/b:admin', query: 'Collection.create({ name: "C", history_days: 3, indexes: { byN: { terms: [{ field: "n" }] } } }).name', is: C}
    - {with: 'secret:a/b:admin', query: 'C.definition.delete()', fails: constraint_failure}
    - {with: 'secret:a/b:admin', query: 'C.definition.update({ history_days: 2 })', fails: constraint_failure}
    - {with: 'secret:a/b:admin', query: 'C.definition.update({ ttl_days: 2 })', fails: constraint_failure}
    - {with: 'secret:a/b:admin', query: 'C.definition.update({ indexes: null })', fails: constraint_failure}
    - {with: 'secret:a/b:admin', query: 'C.definition.update({ history_days: 4, indexes: { byM: { terms: [{ field: "m" }] } } }).history_days', is: 4}
    - {query: 'Database.byName("a")!.update({ protected: null }).name', is: a}
    - {with: 'secret:a/b:admin', query: 'C.definition.delete().exists()', is: false}
    - {query: 'Query.isEnvProtected()', is: false}
