# Migrations: changing the field definitions of a collection that contains documents.
# F has field definitions and no wildcard, L has no field definitions, and W has both.
setup:
  - |
    Collection.create({ name: "F", fields: {
      a: { signature: "Int | String" }, b: { signature: "Int?" }, o: { signature: "{ x: Int, y: String? }?" },
      n: { signature: "{ x: Int }" } } })
  - "Collection.create({ name: \"L\" })"
  - "Collection.create({ name: \"W\", wildcard: \"Any\", fields: { a: { signature: \"Int\" } } })"
  - |
    F.create({ id: 1, a: 1, b: 7, n: { x: 1 } })
    F.create({ id: 2, a: "x", o: { x: 5 }, n: { x: 2 } })
    L.create({ id: 1, a: 1, z: { q: 2 } })
    L.create({ id: 2, a: "x", rest: 3 })
    W.create({ id: 1, a: 1, b: "loose", _b: 1 })
cases:
  # Changes that need no migration because every existing value stays valid
  - queries:
      - "F.definition.update({ fields: { a: { signature: \"Number | String | Null\" }, b: { signature: \"Any\" } } }).name"
      - "F.all().map(.a).toArray()"
    is: [1, x]
  - {query: "F.definition.update({ fields: { n: { signature: \"{ x: Long, z: String? }\" } } }).name", is: F}
  - {query: "F.definition.update({ fields: { b: { signature: \"Int?\", default: \"3\" } } }).name", is: F}
  - {query: "F.definition.update({ computed_fields: { c: { body: \"d => d.a\" } }, history_days: 3 }).name", is: F}
  - {queries: ["L.all().forEach(.delete())", "L.definition.update({ fields: { a: { signature: \"Int\" } } }).name"], is: L}
  - {queries: ["Collection.create({ name: \"E\" })", "E.definition.update({ fields: { a: { signature: \"Int\" } } }).name"], is: E}
  # add and backfill
  - queries:
      - "F.definition.update({ fields: { c: { signature: \"Int\" } }, migrations: [{ add: { field: \".c\" } }, { backfill: { field: \".c\", value: \"40 + 2\" } }] }).migrations"
      - "[F.all().map(.c).toArray(), F.where(.c == 42).count()]"
    is: [[42, 42], 2]
  - queries:
      - "F.definition.update({ fields: { c: { signature: \"Int\", default: \"5\" } }, migrations: [{ add: { field: \"c\" } }] })"
      - "F.all().map(.c).toArray()"
    is: [5, 5]
  - queries:
      - "F.definition.update({ fields: { c: { signature: \"Int?\" } }, migrations: [{ add: { field: \"c\" } }] })"
      - "F(1)!.update({ c: 3 })"
      - "F.all().map(.c).toArray()"
    is: [3, null]
  - queries:
      - "F.definition.update({ fields: { n: { signature: \"{ x: Int, k: Int }\" } }, migrations: [{ add: { field: \".n.k\" } }, { backfill: { field: \".n.k\", value: \"1\" } }] })"
      - "F.all().map(.n).toArray()"
    is: [{x: 1, k: 1}, {x: 2, k: 1}]
  - queries:
      - "F.definition.update({ fields: { m: { signature: \"{ p: { q: Int = 9 } }\" } }, migrations: [{ add: { field: \".m.p.q\" } }] })"
      - "F(1)!.m"
    is: {p: {q: 9}}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int\" } } })", fails: invalid_schema, message: "Invalid database schema update.\n    error: Field `.c` is not present in the live schema. Some documents do not fit, such as those with the IDs 1 (`.c`), 2 (`.c`). Correct them first, for example with `faunadb bulk update`\n    at <no source>\n    hint: Provide an `add` migration for this field\n    at <no source>\n    hint: Add a default value to this field\n    at *field:F:c*:1:4\n      |\n    1 | Int = <expr>\n      |    +++++++++\n      |\n    hint: Make the field nullable\n    at *field:F:c*:1:4\n      |\n    1 | Int?\n      |    +\n      |"}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int?\" } } }).name", is: F}
  - {query: "W.definition.update({ fields: { b: { signature: \"Int?\" } } })", fails: invalid_schema, message_lines: ["Field `.b` is not present in the live schema. Some documents do not fit, such as those with the IDs 1 (`.b`). Correct them first, for example with `faunadb bulk update`", "hint: Or define `conflicts: { *: Any }?`, and move the values that do not fit there"]}
  - {query: "F.definition.update({ fields: { m: { signature: \"{ p: Int, q: Int }\" } }, migrations: [{ add: { field: \".m.p\" } }, { backfill: { field: \".m.p\", value: \"1\" } }] })", fails: invalid_schema, message_lines: ["Field `.m.q` is not present in the live schema"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int\" } }, migrations: [{ add: { field: \".c\" } }] })", fails: invalid_schema, message_lines: ["Cannot declare non-nullable field `.c`: it has no default and no backfill value", "hint: Add a `backfill` migration"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int\" } }, migrations: [{ backfill: { field: \".c\", value: \"1\" } }] })", fails: invalid_schema, message_lines: ["Field `.c` is backfilled without being declared by an `add` or `split` migration"]}
  - {query: "F.definition.update({ migrations: [{ backfill: { field: \".c\", value: \"1\" } }] })", fails: invalid_schema, message_lines: ["Cannot backfill field `.c`, as it is not in the submitted schema"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int\" } }, migrations: [{ add: { field: \".c\" } }, { backfill: { field: \".c\", value: \"1\" } }, { backfill: { field: \".c\", value: \"2\" } }] })", fails: invalid_schema, message_lines: ["Cannot backfill field `.c` multiple times"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int\" } }, migrations: [{ backfill: { field: \".c\", value: \"1\" } }, { add: { field: \".c\" } }] })", fails: invalid_schema, message_lines: ["Cannot add field `.c` after it's backfilled"]}
  - {query: "F.definition.update({ migrations: [{ add: { field: \".c\" } }] })", fails: invalid_schema, message_lines: ["Cannot add field, as `.c` is not in the submitted schema"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int?\" } }, migrations: [{ add: { field: \".c\" } }, { add: { field: \".c\" } }] })", fails: invalid_schema, message_lines: ["Cannot add field `.c` twice"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"{ *: Any }?\" }, d: { signature: \"{ x: Int?, *: Any }\" } }, migrations: [{ add: { field: \".d.x\" } }] })", fails: invalid_schema, message_lines: ["Cannot add field, as there is a wildcard in the same struct as `.d.x`"]}
  - {query: "F.definition.update({ migrations: [{ add: { field: \".b\" } }] })", fails: invalid_schema, message_lines: ["Field `.b` is in the live schema, so it cannot be added or backfilled"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int\" } }, migrations: [{ add: { field: \".c\" } }, { backfill: { field: \".c\", value: \"'x'\" } }] })", fails: invalid_schema, message: "Failed to convert backfill value.", failures: [[[[c]], "Value has type String, which the field does not admit."]]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Any\" } }, migrations: [{ add: { field: \".c\" } }, { backfill: { field: \".c\", value: \"x => x\" } }] })", fails: invalid_schema}
  - {query: "F.definition.update({ fields: { c: { signature: \"Any\" } }, migrations: [{ add: { field: \".c\" } }, { backfill: { field: \".c\", value: \"F.all().count()\" } }] })", fails: invalid_effect}
  - {query: "F.definition.update({ migrations: [{ add: { field: \".c[0]\" } }] })", fails: constraint_failure, failures: [[[[migrations, 0, add, field]], "Cannot index into an item in a migration path"]]}
  - {query: "F.definition.update({ migrations: [{ backfill: { field: \".c\", value: \"1 +\" } }] })", fails: constraint_failure}
  - {query: "F.definition.update({ migrations: [{ rename: { field: \".c\" } }] })", fails: constraint_failure}
  # drop
  - queries:
      - "F.definition.update({ fields: { b: null, o: null }, migrations: [{ drop: { field: \".b\" } }, { drop: { field: \".o\" } }] })"
      - "F.all().map(d => Object.keys(d)).toArray()"
    is: [[id, coll, ts, a, n], [id, coll, ts, a, n]]
  - {query: "F.definition.update({ fields: { b: null } })", fails: invalid_schema, message_lines: ["Field `.b` is missing from the submitted schema", "hint: Drop the field and its data with a `drop` migration"]}
  - {query: "F.definition.update({ migrations: [{ drop: { field: \".b\" } }] })", fails: invalid_schema, message_lines: ["Cannot drop field `.b`. Dropped fields must be removed from schema"]}
  - {query: "F.definition.update({ migrations: [{ drop: { field: \".q\" } }] })", fails: invalid_schema, message_lines: ["Field `.q` was dropped but it doesn't exist in the live schema"]}
  - {query: "F.definition.update({ migrations: [{ drop: { field: \".a.q\" } }] })", fails: invalid_schema, message_lines: ["Cannot drop field `.a.q`, as the parent is not an object"]}
  - {query: "F.definition.update({ migrations: [{ drop: { field: \".q.q\" } }] })", fails: invalid_schema, message_lines: ["Cannot drop field `.q.q`, as the parent object was removed"]}
  # Dropping a field and adding it again does not restore the old values.
  - queries:
      - "F.definition.update({ fields: { b: null }, migrations: [{ drop: { field: \".b\" } }] })"
      - "F.definition.update({ fields: { b: { signature: \"Int?\" } }, migrations: [{ drop: { field: \".b\" } }, { add: { field: \".b\" } }] })"
      - "F.all().map(.b).toArray()"
    is: [null, null]
  # move
  - queries:
      - "F.definition.update({ fields: { b: null, c: { signature: \"Int?\" } }, migrations: [{ move: { field: \".b\", to: \".c\" } }] })"
      - "F.all().map(d => [d.c, d.b]).toArray()"
    is: [[7, null], [null, null]]
  - queries:
      - "F.definition.update({ fields: { b: { signature: \"Int\", default: \"0\" }, c: { signature: \"Int?\" } }, migrations: [{ move: { field: \".b\", to: \".c\" } }] })"
      - "F.all().map(d => [d.c, d.b]).toArray()"
    is: [[7, 0], [null, 0]]
  - queries:
      - "F.definition.update({ fields: { b: null, n: { signature: \"{ x: Int, b: Int? }\" } }, migrations: [{ move: { field: \".b\", to: \".n.b\" } }] })"
      - "F.all().map(.n).toArray()"
    is: [{x: 1, b: 7}, {x: 2}]
  - {query: "F.definition.update({ migrations: [{ move: { field: \".a\", to: \".a\" } }] })", fails: invalid_schema, message_lines: ["Cannot move a field to itself"]}
  - {query: "F.definition.update({ migrations: [{ move: { field: \".a\", to: \".q\" } }] })", fails: invalid_schema, message_lines: ["Cannot move field `.a`, as it is not in the live schema"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int | String\" } }, migrations: [{ move: { field: \".a\", to: \".c\" } }] })", fails: invalid_schema, message_lines: ["Cannot move field `.a`, as it is in the submitted schema"]}
  - {query: "F.definition.update({ fields: { b: null, c: { signature: \"Int?\" } }, migrations: [{ add: { field: \".c\" } }, { move: { field: \".b\", to: \".c\" } }] })", fails: invalid_schema, message_lines: ["Cannot move into field `.c` as it was also added"]}
  - {query: "F.definition.update({ fields: { b: null, c: { signature: \"{ x: Int?, *: Any }\" } }, migrations: [{ move: { field: \".b\", to: \".c.x\" } }] })", fails: invalid_schema, message_lines: ["Cannot move field `.c.x` into a struct with a wildcard definition"]}
  - {query: "F.definition.update({ fields: { c: { signature: \"Int?\" } }, migrations: [{ move: { field: \".a.q\", to: \".c\" } }] })", fails: invalid_schema, message_lines: ["Cannot move field `.a.q`, as the parent value is not an object."]}
  # split
  - queries:
      - "F.definition.update({ fields: { a: { signature: \"Int\" }, s: { signature: \"String?\" } }, migrations: [{ split: { field: \".a\", to: [\".a\", \".s\"] } }, { backfill: { field: \".a\", value: \"0\" } }] })"
      - "F.all().map(d => [d.a, d.s]).toArray()"
    is: [[1, null], [0, x]]
  - queries:
      - "F.definition.update({ fields: { a: null, i: { signature: \"Int?\" }, s: { signature: \"String\" } }, migrations: [{ split: { field: \".a\", to: [\".i\", \".s\"] } }, { backfill: { field: \".s\", value: \"'none'\" } }] })"
      - "F.all().map(d => [d.a, d.i, d.s]).toArray()"
    is: [[null, 1, none], [null, null, x]]
  - {query: "F.definition.update({ fields: { a: { signature: \"Int\" } } })", fails: invalid_schema, message_lines: ["Field `.a` of type `Int` does not match the live type `Int | String`. Some documents do not fit, such as those with the IDs 2 (`.a`). Correct them first, for example with `faunadb bulk update`"]}
  - {query: "F.definition.update({ fields: { a: { signature: \"Int\" }, s: { signature: \"String?\" } }, migrations: [{ split: { field: \".a\", to: [\".a\", \".s\"] } }] })", fails: invalid_schema, message_lines: ["Cannot declare non-nullable field `.a`: it has no default and no backfill value"]}
  - {query: "F.definition.update({ fields: { a: { signature: \"Int?\" }, s: { signature: \"Boolean?\" } }, migrations: [{ split: { field: \".a\", to: [\".a\", \".s\"] } }] })", fails: invalid_schema, message_lines: ["Field `.a` of type `Int | Null | Boolean | Null | Null` does not match the live type `Int | String`"]}
  - {query: "F.definition.update({ fields: { s: { signature: \"String?\" }, t: { signature: \"Int?\" } }, migrations: [{ split: { field: \".a\", to: [\".s\", \".t\"] } }] })", fails: invalid_schema, message_lines: ["Cannot split field: field is still present in submitted schema"]}
  - {query: "F.definition.update({ migrations: [{ split: { field: \".a\", to: [\".a\"] } }] })", fails: constraint_failure, failures: [[[[migrations, 0, split, to]], "Expected at least two fields to split into"]]}
  - {query: "F.definition.update({ migrations: [{ split: { field: \".a\", to: [\".a\", \".q\"] } }] })", fails: invalid_schema, message_lines: ["Cannot split field, as `.q` is not in the submitted schema"]}
  - {query: "F.definition.update({ fields: { s: { signature: \"String?\" }, a: { signature: \"Int?\" } }, migrations: [{ split: { field: \".a\", to: [\".a\", \".s\"] } }, { add: { field: \".s\" } }] })", fails: invalid_schema, message_lines: ["Cannot add a field that is also created by a split"]}
  - {query: "F.definition.update({ fields: { s: { signature: \"String?\" }, a: { signature: \"Int?\" } }, migrations: [{ add: { field: \".s\" } }, { split: { field: \".a\", to: [\".a\", \".s\"] } }] })", fails: invalid_schema, message_lines: ["Cannot split field: field `.s` cannot both be added and be a split output"]}
  # wildcards
  - {query: "L.definition.update({ fields: { a: { signature: \"Int?\" } }, migrations: [{ add: { field: \".a\" } }] })", fails: invalid_schema, message_lines: ["Missing wildcard definition"]}
  - {query: "L.definition.update({ fields: { a: { signature: \"Int?\" } }, wildcard: \"Any\", migrations: [{ add: { field: \".a\" } }] })", fails: invalid_schema, message_lines: ["Cannot add field, as `.a` conflicts with the wildcard", "hint: Add a `move_conflicts` migration"]}
  - queries:
      - "L.definition.update({ fields: { a: { signature: \"Int?\" }, rest: { signature: \"{ *: Any }?\" } }, wildcard: \"Any\", migrations: [{ add: { field: \".a\" } }, { add: { field: \".rest\" } }, { move_conflicts: { into: \".rest\" } }] })"
      - "L.all().map(d => [d.a, d.rest, d.z]).toArray()"
    is: [[1, null, {q: 2}], [null, {a: x, rest: 3}, null]]
  - queries:
      - "L.definition.update({ fields: { a: { signature: \"Int | String\" }, old: { signature: \"{ *: Any }?\" } }, migrations: [{ add: { field: \".a\" } }, { backfill: { field: \".a\", value: \"0\" } }, { add: { field: \".old\" } }, { move_conflicts: { into: \".old\" } }, { move_wildcard: { into: \".old\" } }] })"
      - "L.all().map(d => [d.a, d.old]).toArray()"
    is: [[1, {z: {q: 2}}], [x, {rest: 3}]]
  - queries:
      - "W.definition.update({ wildcard: null, migrations: [{ move_wildcard: { into: \".gone\" } }, { drop: { field: \".gone\" } }] })"
      - "Object.keys(W(1)!)"
    is: [id, coll, ts, a]
  - {query: "W.definition.update({ wildcard: null })", fails: invalid_schema, message_lines: ["Missing wildcard definition. Some documents do not fit, such as those with the IDs 1 (`._b`, `.b`). Correct them first, for example with `faunadb bulk update`", "hint: Drop the extra fields with a `move_wildcard` and `drop` migration"]}
  - {query: "W.definition.update({ fields: { r: { signature: \"{ *: Any }?\" } }, migrations: [{ move_wildcard: { into: \".r\" } }] })", fails: invalid_schema, message_lines: ["Cannot move wildcard, as there is still a wildcard in the submitted schema"]}
  - {query: "W.definition.update({ fields: { r: { signature: \"String?\" } }, migrations: [{ add: { field: \".r\" } }, { move_conflicts: { into: \".r\" } }] })", fails: invalid_schema, message_lines: ["Wildcard conflicts field must have the type `{ *: Any } | Null`"]}
  - {query: "F.definition.update({ fields: { r: { signature: \"{ *: Any }?\" } }, migrations: [{ add: { field: \".r\" } }, { move_conflicts: { into: \".r\" } }] })", fails: invalid_schema, message_lines: ["Cannot move wildcard conflicts, as there is no wildcard in the submitted schema"]}
  # If the target of a `move` already holds a wildcard value, that value gets an underscore prefix.
  - queries:
      - "W.definition.update({ fields: { a: null, b: { signature: \"Int\" } }, migrations: [{ move: { field: \".a\", to: \".b\" } }] })"
      - "[W(1)!.b, W(1)!._b, W(1)!.__b]"
    is: [1, 1, loose]
  - {query: "F.definition.update({ wildcard: \"Any\" }).wildcard", is: Any}
  - queries:
      - "F.definition.update({ wildcard: \"Any\", migrations: [{ add_wildcard: {} }] })"
      - "F(1)!.update({ anything: 1 }).anything"
    is: 1
  - {query: "F.definition.update({ migrations: [{ add_wildcard: {} }] })", fails: invalid_schema, message_lines: ["Cannot add wildcard, as the submitted schema lacks a wildcard"]}
  - {query: "F.definition.update({ wildcard: \"Any\", migrations: [{ add_wildcard: {} }, { add_wildcard: {} }] })", fails: invalid_schema, message_lines: ["Cannot add a wildcard twice"]}
  - {query: "F.definition.replace({ name: \"F\", migrations: [{ drop: { field: \".a\" } }, { drop: { field: \".b\" } }, { drop: { field: \".o\" } }, { drop: { field: \".n\" } }] })", fails: invalid_schema, message_lines: ["All fields from the live schema are dropped, reintroducing the implicit wildcard that requires an `add_wildcard` migration. Are you sure you meant to do this?"]}
  # In an empty collection, migrations must still be valid but have no effect.
  - {query: "Collection.create({ name: \"E\", migrations: [{ add: { field: \".a\" } }] })", fails: invalid_schema, message_lines: ["Cannot add field, as `.a` is not in the submitted schema"]}
  - {query: "Collection.create({ name: \"E\", fields: { a: { signature: \"Int\" } }, migrations: [{ add: { field: \".a\" } }, { backfill: { field: \".a\", value: \"1\" } }] }).name", is: E}
  # Migrations that were already applied may stay in the list.
  - queries:
      - "F.definition.update({ fields: { c: { signature: \"Int\", default: \"1\" } }, migrations: [{ add: { field: \".c\" } }] })"
      - "F(1)!.update({ c: 2 })"
      - "F.definition.update({ fields: { d: { signature: \"Int\", default: \"3\" } }, migrations: [{ add: { field: \"c\" } }, { add: { field: \".d\" } }] })"
      - "F.all().map(d => [d.c, d.d]).toArray()"
    is: [[2, 3], [1, 3]]
  # Indexes and constraints see the migrated documents.
  - queries:
      - "F.definition.update({ indexes: { byB: { terms: [{ field: \".b\" }] } }, constraints: [{ unique: [\".b\"] }] })"
      - "F.definition.update({ fields: { b: null, c: { signature: \"Int?\" } }, migrations: [{ move: { field: \".b\", to: \".c\" } }], indexes: { byB: null, byC: { terms: [{ field: \".c\" }] } }, constraints: [{ unique: [\".c\"] }] })"
      - "F.byC(7).map(.id).toArray()"
    is: ["1"]
  - queries:
      - "F.definition.update({ constraints: [{ unique: [\".b\"] }] })"
      - "F.definition.update({ fields: { b: null, c: { signature: \"Int?\" } }, migrations: [{ move: { field: \".b\", to: \".c\" } }], constraints: [{ unique: [\".c\"] }] })"
      - "F.create({ a: 1, c: 7, n: { x: 1 } })"
    fails: constraint_failure
  - queries:
      - "F.definition.update({ indexes: { byA: { terms: [{ field: \".a\" }], values: [{ field: \".n.x\" }] } } })"
      - "F.definition.update({ fields: { a: { signature: \"Int\" }, s: { signature: \"String?\" } }, migrations: [{ split: { field: \".a\", to: [\".a\", \".s\"] } }, { backfill: { field: \".a\", value: \"0\" } }] })"
      - "[F.byA(\"x\").count(), F.byA(0).map(.s).toArray()]"
    is: [0, [x]]
  - queries:
      - "F.definition.update({ computed_fields: { t: { body: \"d => d.b\" } }, indexes: { byT: { terms: [{ field: \".t\" }] } } })"
      - "F.definition.update({ fields: { b: { signature: \"Int\", default: \"0\" }, c: { signature: \"Int?\" } }, migrations: [{ move: { field: \".b\", to: \".c\" } }] })"
      - "[F.byT(7).count(), F.byT(0).count()]"
    is: [0, 2]
