# What requests with one secret and another are told, one after the other (see test_databases.py).
#
# with: the secret, `secret` being the root's; {name} is what an earlier step kept under that name
# ask:  the query
# is:   its result      fails: the code of its error, 401 for a secret that opens nothing
# keep: a name for the result

- fact: A child has collections, functions and documents of its own
  steps:
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {ask: 'Database.create({ name: "b" }).exists()', is: true}
    - {with: 'secret:a:admin', ask: 'Collection.create({ name: "Thing", indexes: { byN: { terms: [{ field: "n" }] } } }).name', is: Thing}
    - {with: 'secret:b:admin', ask: 'Collection.create({ name: "Thing", constraints: [{ unique: ["n"] }] }).name', is: Thing}
    - {ask: 'Collection.byName("Thing").exists()', is: false}
    - {ask: 'Thing.all()', fails: unbound_variable}
    - {with: 'secret:a:admin', ask: 'Thing.create({ id: 1, n: 7 }).n', is: 7}
    - {with: 'secret:a:server', ask: 'Thing.create({ id: 2, n: 7 }).n', is: 7}
    - {with: 'secret:a:server', ask: 'Thing.byN(7).count()', is: 2}
    - {with: 'secret:b:server', ask: 'Thing.byN(7)', fails: invalid_function_invocation}
    - {with: 'secret:b:server', ask: 'Thing.all().count()', is: 0}
    - {with: 'secret:b:server', ask: 'Thing.create({ id: 1, n: 7 }).n', is: 7}
    - {with: 'secret:b:server', ask: 'Thing.create({ n: 7 })', fails: constraint_failure}
    - {with: 'secret:b:admin', ask: 'Function.create({ name: "f", body: "x => x + 1" }).name', is: f}
    - {with: 'secret:b:server', ask: 'f(1)', is: 2}
    - {with: 'secret:a:server', ask: 'f(1)', fails: unbound_variable}

- fact: Databases nest, and each knows only those right below it
  steps:
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', ask: 'Database.create({ name: "b" }).name', is: b}
    - {with: 'secret:a/b:admin', ask: 'Database.create({ name: "c" }).name', is: c}
    - {with: 'secret:a/b/c:admin', ask: 'Collection.create({ name: "Deep" }).name', is: Deep}
    - {with: 'secret:a/b/c:server-readonly', ask: 'Deep.all().count()', is: 0}
    - {ask: 'Database.all().map(.name).toArray()', is: [a]}
    - {with: 'secret:a:admin', ask: 'Database.all().map(.name).toArray()', is: [b]}
    - {with: 'secret:a:admin', ask: 'Database.byName("c").exists()', is: false}
    - {with: 'secret:b:admin', ask: '1', fails: 401}
    - {with: 'secret:a/c:admin', ask: '1', fails: 401}
    - {with: 'secret:a/b/c/d:admin', ask: '1', fails: 401}
    - {with: 'secret:a/:admin', ask: '1', fails: 401}

- fact: A definition of a database is a document like others
  steps:
    - {ask: 'let d = Database.create({ name: "a", priority: 3, data: { team: "x" } }); [d.name, d.priority, d.data.team, d.global_id.length > 10]', is: [a, 3, x, true]}
    - {ask: 'Database.byName("a")!.global_id', keep: id}
    - {ask: 'Database.create({ name: "b", global_id: "mine" })', fails: constraint_failure}
    - {ask: 'Database.create({ name: "b" }).name', is: b}
    - {ask: 'Database.create({ name: "a" })', fails: constraint_failure}
    - {ask: 'Database.create({ name: "a b" })', fails: constraint_failure}
    - {ask: 'Database.where(.priority == 3).map(.name).toArray()', is: [a]}
    - {ask: 'Database.firstWhere(.name == "b")!.name', is: b}
    - {ask: 'Database.byName("a")!.update({ data: { team: "y" } }).data.team', is: y}
    - {ask: 'Database.byName("a")!.update({ name: "b" })', fails: constraint_failure}
    - {ask: 'Database.byName("a")!.update({ name: "c" }).name', is: c}
    - {ask: '[Database.byName("a").exists(), Database.byName("c")!.global_id == "{id}"]', is: [false, true]}
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:c:server', ask: 'Database.create({ name: "x" })', fails: permission_denied}

- fact: A key for a child is made above it, acts in it, and goes on when that is renamed
  steps:
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {ask: 'Key.create({ role: "admin", database: "nobody" })', fails: constraint_failure}
    - {ask: 'Key.create({ role: "admin", database: "a" }).secret', keep: key}
    - {ask: 'Key.create({ role: "seller", database: "a" }).secret', keep: seller}
    - {with: '{key}', ask: 'Collection.create({ name: "Thing" }).name', is: Thing}
    - {with: '{seller}', ask: '1', fails: 401}
    - {with: '{key}', ask: 'Role.create({ name: "seller", privileges: { resource: "Thing", actions: { create: true } } }).name', is: seller}
    - {with: '{seller}', ask: 'Thing.create({}).exists()', is: false}
    - {with: '{seller}', ask: 'Key.all().count()', is: 0}
    - {with: '{key}', ask: '[Thing.all().count(), Key.all().count(), Database.all().count()]', is: [1, 0, 0]}
    - {ask: 'Database.byName("a")!.update({ name: "b" }).name', is: b}
    - {with: '{key}', ask: 'Thing.all().count()', is: 1}
    - {ask: 'Key.all().map(.database).toArray()', is: [b, b]}
    - {with: '{key}:server', ask: 'Thing.all().count()', is: 1}
    - {with: '{key}:b:server', ask: '1', fails: 401}
    - {ask: 'Database.byName("b")!.delete().exists()', is: false}
    - {with: '{key}', ask: '1', fails: 401}
    - {ask: 'Key.all().count()', is: 0}
    - {ask: 'Database.create({ name: "b" }).name', is: b}
    - {with: '{key}', ask: '1', fails: 401}
    - {with: 'secret:b:admin', ask: 'Collection.all().count()', is: 0}

- fact: The role of a key for a child is the child's
  steps:
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {ask: 'Role.create({ name: "seller" }).name', is: seller}
    - {with: 'secret:a:admin', ask: 'Role.create({ name: "seller" }).name', is: seller}
    - {ask: 'Key.create({ role: "seller", database: "a" }).secret', keep: below}
    - {ask: 'Key.create({ role: "seller" }).secret', keep: here}
    - {ask: 'Role.byName("seller")!.update({ name: "clerk" }).name', is: clerk}
    - {ask: 'Key.all().map(.role).toArray()', is: [seller, clerk]}
    - {with: '{below}', ask: '1', is: 1}
    - {with: '{here}', ask: '1', is: 1}
    - {ask: 'Key.firstWhere(.role == "clerk")!.delete().exists()', is: false}
    - {ask: 'Role.create({ name: "seller" }).name', is: seller}
    - {ask: 'Role.byName("seller")!.delete().exists()', is: false}
    - {with: '{below}', ask: '1', is: 1}

- fact: A key that was made in a child acts there, and an admin's also below it
  steps:
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', ask: 'Database.create({ name: "b" }).name', is: b}
    - {with: 'secret:a:admin', ask: 'Collection.create({ name: "Here" }).name', is: Here}
    - {with: 'secret:a/b:admin', ask: 'Collection.create({ name: "Below" }).name', is: Below}
    - {with: 'secret:a/b:admin', ask: 'Below.create({ id: 1 }).id.toString()', is: "1"}
    - {with: 'secret:a:admin', ask: 'Key.create({ role: "admin" }).secret', keep: admin}
    - {with: 'secret:a:admin', ask: 'Key.create({ role: "server" }).secret', keep: server}
    - {with: 'secret:a:admin', ask: 'Key.create({ role: "server", database: "b" }).secret', keep: below}
    - {with: '{admin}', ask: 'Here.all().count()', is: 0}
    - {with: '{server}', ask: 'Here.all().count()', is: 0}
    - {with: '{below}', ask: 'Below.all().count()', is: 1}
    - {with: '{below}', ask: 'Here.all().count()', fails: unbound_variable}
    - {with: '{admin}:b:server', ask: 'Below.all().count()', is: 1}
    - {with: '{admin}:a:server', ask: '1', fails: 401}
    - {with: '{admin}:a/b:server', ask: '1', fails: 401}
    - {with: '{server}:b:server', ask: '1', fails: 401}
    - {with: '{server}:b:@doc/Below/1', ask: '1', fails: 401}
    - {with: 'secret:a:admin', ask: 'Key.all().count()', is: 3}
    - {ask: 'Key.all().count()', is: 0}
    - {with: 'secret:a:admin', ask: 'Database.byName("b")!.delete().exists()', is: false}
    - {with: '{below}', ask: '1', fails: 401}
    - {with: '{admin}', ask: 'Key.all().count()', is: 2}

- fact: Logins, roles and documents as callers are those of the database
  steps:
    - {ask: 'Database.create({ name: "a" }); Collection.create({ name: "P" }).name', is: P}
    - {ask: 'P.create({ id: 1, who: "root" }).who', is: root}
    - {with: 'secret:a:admin', ask: 'Collection.create({ name: "P" }); Role.create({ name: "in", membership: { resource: "P" }, privileges: { resource: "P", actions: { read: "p => p == Query.identity()" } } }).name', is: in}
    - {with: 'secret:a:admin', ask: 'let p = P.create({ id: 1, who: "child" }); P.create({ id: 2 }); Credential.create({ document: p, password: "long enough" }).exists()', is: true}
    - {with: 'secret:a:admin', ask: 'Credential.byDocument(P(1))!.login("long enough").secret', keep: token}
    - {with: '{token}', ask: '[Query.identity()!.who, P.all().count()]', is: [child, 1]}
    - {with: '{token}:a:admin', ask: '1', fails: 401}
    - {with: 'secret:a:@doc/P/1', ask: 'P.all().map(.who).toArray()', is: [child]}
    - {with: 'secret:a:@role/in', ask: 'P.all().count()', is: 0}
    - {with: 'secret:@role/in', ask: '1', fails: 401}
    - {ask: 'Credential.byDocument(P(1)).exists()', is: false}
    - {ask: '[Token.all().count(), Credential.all().count(), Role.all().count()]', is: [0, 0, 0]}
    - {ask: 'Database.byName("a")!.delete().exists()', is: false}
    - {with: '{token}', ask: '1', fails: 401}

- fact: What is deleted takes all below with it
  steps:
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', ask: 'Database.create({ name: "b" }).name', is: b}
    - {with: 'secret:a/b:admin', ask: 'Key.create({ role: "admin" }).secret', keep: key}
    - {with: '{key}', ask: '1', is: 1}
    - {ask: 'Database.byName("a")!.delete().exists()', is: false}
    - {with: '{key}', ask: '1', fails: 401}
    - {with: 'secret:a/b:admin', ask: '1', fails: 401}
    - {ask: 'Database.create({ name: "a" }).name', is: a}
    - {with: 'secret:a:admin', ask: 'Database.all().count()', is: 0}
    - {with: '{key}', ask: '1', fails: 401}

- fact: A cursor opens in its own database only
  steps:
    - {ask: 'Database.create({ name: "a" }); Collection.create({ name: "N" }).name', is: N}
    - {with: 'secret:a:admin', ask: 'Collection.create({ name: "N" }).name', is: N}
    - {ask: 'Set.sequence(0, 5).forEach(n => N.create({ n: n }))', is: null}
    - {with: 'secret:a:admin', ask: 'Set.sequence(0, 5).forEach(n => N.create({ n: 10 + n }))', is: null}
    - {ask: 'N.all().pageSize(2).paginate().after', keep: cursor}
    - {with: 'secret:a:admin', ask: 'N.all().pageSize(2).paginate().after', keep: below}
    - {ask: 'Set.paginate("{cursor}").data.map(.n)', is: [2, 3]}
    - {with: 'secret:a:admin', ask: 'Set.paginate("{below}").data.map(.n)', is: [12, 13]}
    - {with: 'secret:a:admin', ask: 'Set.paginate("{cursor}")', fails: invalid_cursor}
    - {ask: 'Set.paginate("{below}")', fails: invalid_cursor}

- fact: A protected database refuses what loses data, and so do those below it
  steps:
    - {ask: 'Database.create({ name: "a", protected: true }).protected', is: true}
    - {with: 'secret:a:admin', ask: 'Database.create({ name: "b" }); Database.create({ name: "c", protected: false }).name', is: c}
    - {with: 'secret:a:admin', ask: 'Query.isEnvProtected()', is: true}
    - {with: 'secret:a/b:admin', ask: 'Query.isEnvProtected()', is: true}
    - {with: 'secret:a/c:admin', ask: 'Query.isEnvProtected()', is: false}
    - {with: 'secret:a/b:admin', ask: 'Collection.create({ name: "C", history_days: 3, indexes: { byN: { terms: [{ field: "n" }] } } }).name', is: C}
    - {with: 'secret:a/b:admin', ask: 'C.definition.delete()', fails: constraint_failure}
    - {with: 'secret:a/b:admin', ask: 'C.definition.update({ history_days: 2 })', fails: constraint_failure}
    - {with: 'secret:a/b:admin', ask: 'C.definition.update({ ttl_days: 2 })', fails: constraint_failure}
    - {with: 'secret:a/b:admin', ask: 'C.definition.update({ indexes: null })', fails: constraint_failure}
    - {with: 'secret:a/b:admin', ask: 'C.definition.update({ history_days: 4, indexes: { byM: { terms: [{ field: "m" }] } } }).history_days', is: 4}
    - {ask: 'Database.byName("a")!.update({ protected: null }).name', is: a}
    - {with: 'secret:a/b:admin', ask: 'C.definition.delete().exists()', is: false}
    - {ask: 'Query.isEnvProtected()', is: false}
