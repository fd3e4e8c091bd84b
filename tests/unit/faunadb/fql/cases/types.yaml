# Constraint failures for fields that do not match the field definitions of their collection.
setup:
  - |
    Collection.create({ name: "A" })
    Collection.create({ name: "F", fields: {
      s: { signature: "String" }, n: { signature: "Int?" }, e: { signature: "'on' | 'off' | Null" },
      a: { signature: "Array<Int>?" }, t: { signature: "[Int, String]?" },
      o: { signature: "{ x: Int, y: { z: String? } }?" },
      u: { signature: "{ a: Int } | { b: Int } | Null" }, r: { signature: "A?" },
      f: { signature: "Ref<A>?" }, b: { signature: "true | Null" } } })
    Collection.create({ name: "G", fields: {
      place: { signature: "{ street: String?, city: String? }" }, b: { signature: "{ c: Int = 5 }" } } })
    Collection.create({ name: "H", fields: { place: { signature: "{ street: String }" } } })
  - "H.create({ id: 1, place: { street: \"x\" } })"
cases:
  # Provided fields are reported first, then missing fields.
  - {query: "F.create({ n: \"x\", z: 1 })", fails: constraint_failure, failures: [[[[n]], "Expected Int | Null, provided String"], [[[z]], Unexpected field provided], [[[s]], Missing required field of type String]]}
  - {query: "F.create({ s: null })", fails: constraint_failure, failures: [[[[s]], Missing required field of type String]]}
  - {query: "F.create({ s: \"a\", z: null })", fails: constraint_failure, failures: [[[[z]], Unexpected field provided]]}
  - {query: "F.create({ s: \"a\", z: 1, ttl: 5 })", fails: constraint_failure, failures: [[[[z]], Unexpected field provided], [[[ttl]], "Expected Time | Null, provided Int"]]}
  - {query: "F.create({ s: 1, coll: 1 })", fails: constraint_failure, failures: [[[[coll]], Is a reserved field and cannot be used]]}
  - {query: "F.createData({ s: \"a\", id: 1 })", fails: constraint_failure, failures: [[[[data, id]], Unexpected field provided]]}
  # The message shows the exact type of the provided value.
  - {query: "F.create({ s: { a: 1, \"b c\": [true, 1.5, A(1), null] } })", fails: constraint_failure, failures: [[[[s]], "Expected String, provided { a: Int, \"b c\": [Boolean, Double, Document, Null] }"]]}
  - {query: "F.create({ s: \"a\", n: 3000000000 })", fails: constraint_failure, failures: [[[[n]], "Expected Int | Null, provided Long"]]}
  - {query: "F.create({ s: \"a\", e: \"x\" })", fails: constraint_failure, failures: [[[[e]], "Expected \"on\" | \"off\" | Null, provided \"x\""]]}
  - {query: "F.create({ s: \"a\", e: 1 })", fails: constraint_failure, failures: [[[[e]], "Expected \"on\" | \"off\" | Null, provided Int"]]}
  - {query: "F.create({ s: \"a\", b: false })", fails: constraint_failure, failures: [[[[b]], "Expected true | Null, provided false"]]}
  - {query: "F.create({ s: \"a\", a: [1, \"b\", null] })", fails: constraint_failure, failures: [[[[a, 1]], "Expected Int, provided String"], [[[a, 2]], "Expected Int, provided Null"]]}
  - {query: "F.create({ s: \"a\", t: [1, 2] })", fails: constraint_failure, failures: [[[[t, 1]], "Expected String, provided Int"]]}
  - {query: "F.create({ s: \"a\", t: [1] })", fails: constraint_failure, failures: [[[[t]], "Expected [Int, String] | Null, provided [Int]"]]}
  - {query: "F.create({ s: \"a\", r: F(1), f: F(1) })", fails: constraint_failure, failures: [[[[r]], "Expected A | Null, provided Document"], [[[f]], "Expected A | NullA | Null, provided Document"]]}
  - {query: "F.create({ s: \"a\", r: A(1), f: A(1) }) { r, f }", is: {r: null, f: null}}
  # For a union, the failures that its variants have in common are reported.
  - {query: "F.create({ s: \"a\", o: { x: \"1\", y: { w: 1 } } })", fails: constraint_failure, failures: [[[[o, x]], "Expected Int, provided String"], [[[o, "y", w]], Unexpected field provided]]}
  - {query: "F.create({ s: \"a\", o: { x: 1 } })", fails: constraint_failure, failures: [[[[o, "y"]], "Missing required field of type { z: String | Null }"]]}
  - {query: "F.create({ s: \"a\", o: {} })", fails: constraint_failure, failures: [[[[o]], "Union requires fields [x, y]"]]}
  - {query: "F.create({ s: \"a\", u: {} })", fails: constraint_failure, failures: [[[[u]], "Union requires fields [a] or [b]"]]}
  - {query: "F.create({ s: \"a\", u: { a: \"1\" } })", fails: constraint_failure, failures: [[[[u, a]], "Expected Int, provided String"]]}
  - {query: "F.create({ s: \"a\", u: { a: 1, b: 2 } })", fails: constraint_failure, failures: [[[[u]], "Expected { a: Int } | { b: Int } | Null, provided { a: Int, b: Int }"]]}
  # An absent object is created with its defaults. An explicit null is not.
  - {query: "G.create({}) { place, b }", is: {place: {}, b: {c: 5}}}
  - {query: "G.create({ b: {} }).b", is: {c: 5}}
  - {query: "G.create({ place: null })", fails: constraint_failure, failures: [[[[place]], "Missing required field of type { street: String | Null, city: String | Null }"]]}
  - {query: "H.create({})", fails: constraint_failure, failures: [[[[place, street]], Missing required field of type String]]}
  - {query: "H(1)!.update({ place: null })", fails: constraint_failure, failures: [[[[place]], "Missing required field of type { street: String }"]]}
  - {query: "H(1)!.replace({ place: { street: 1 } })", fails: constraint_failure, failures: [[[[place, street]], "Expected String, provided Int"]]}
  # Document IDs
  - {query: "A.create({ id: 1.0 })", fails: constraint_failure, failures: [[[[id]], "Expected ID | String | Long, provided Double"]]}
  # A default is evaluated once when it is defined. An error in a default fails the write.
  - {query: "Collection.create({ name: \"D\", fields: { n: { signature: \"Int\", default: \"A.all().count()\" } } })", fails: constraint_failure, message: "Failed to create Collection.", failures: [[[[n]], "Default field evaluation failed.\nerror: `all` performs a read, which is not allowed in default values.\nat *field:n*:1:6\n  |\n1 | A.all().count()\n  |      ^^\n  |"]]}
  - {query: "Collection.create({ name: \"D\", fields: { n: { signature: \"Int\", default: \"newId()\" } } })", fails: constraint_failure, failures: [[[[n]], "Default field evaluation failed.\nValue has type ID, which cannot be persisted"]]}
  - {queries: ["Collection.create({ name: \"D\", fields: { n: { signature: \"{ a: Int = 1 / 0 }\" } } })", "D.create({})"], fails: constraint_failure, message: "Failed to create document in collection `D`.", failures: [[[[n, a]], "Default field evaluation failed.\nerror: Attempted integer division by zero.\nat *field:a*:1:5\n  |\n1 | 1 / 0\n  |     ^\n  |"]]}
  # A default is evaluated without any privileges.
  - {queries: ["Function.create({ name: \"f\", body: \"() => 1\" })", "Collection.create({ name: \"D\", fields: { n: { signature: \"Int\", default: \"f()\" } } })"], fails: constraint_failure}
  # The error names the innermost context that forbids the effect.
  - {queries: ["Collection.create({ name: \"D\", computed_fields: { up: { body: \"d => d.update({ n: 1 })\" } } })", "D.create({ id: 1 })\n1", "D(1).up"], fails: invalid_effect, message: "`update` performs a write, which is not allowed in computed fields."}
