# Error summaries: the source location, the cause of a null value, and the stack trace.
setup:
  - "Collection.create({ name: \"P\", constraints: [{ check: { name: \"c\", body: \"d => d.a.b\" } }] })"
  - "Function.create({ name: \"F\", body: \"x => x.a.b\" })"
  - "Role.create({ name: \"r\", privileges: { resource: \"F\", actions: { call: true } } })"
cases:
  - query: "let city = null\ncity.name"
    fails: invalid_null_access
    summary: |-
      error: Cannot access `name` on null.
      at *query*:2:6
        |
      2 | city.name
        |      ^^^^
        |
      hint: Null value created here
      at *query*:1:12
        |
      1 | let city = null
        |            ^^^^
        |
  - query: "let f = () => F({})\nf()"
    fails: invalid_null_access
    summary: |-
      error: Cannot access `b` on null.
      at *udf:F*:1:10
        |
      1 | x => x.a.b
        |          ^
        |
      hint: Null value created here
        |
      1 | x => x.a.b
        |        ^
        |
      trace:
      at *query*:1:16
        |
      1 | let f = () => F({})
        |                ^^^^
        |
      at *query*:2:2
        |
      2 | f()
        |  ^^
        |
  - query: "[{}].toSet().map(x => x.a.b).toArray()"
    fails: invalid_null_access
    summary: |-
      error: Cannot access `b` on null.
      at *query*:1:27
        |
      1 | [{}].toSet().map(x => x.a.b).toArray()
        |                           ^
        |
      hint: Null value created here
        |
      1 | [{}].toSet().map(x => x.a.b).toArray()
        |                         ^
        |
      trace:
        |
      1 | [{}].toSet().map(x => x.a.b).toArray()
        |                 ^^^^^^^^^^^^
        |
        |
      1 | [{}].toSet().map(x => x.a.b).toArray()
        |                                     ^^
        |
  - query: "[1].toSet().where(x => 3)"
    fails: type_mismatch
    summary: |-
      error: expected type: Boolean, received Int
      at *query*:1:18
        |
      1 | [1].toSet().where(x => 3)
        |                  ^^^^^^^^
        |
  - query: "[1].toSet() { a: .b.c }"
    fails: invalid_null_access
    summary: |-
      error: Cannot access `c` on null.
      at *query*:1:21
        |
      1 | [1].toSet() { a: .b.c }
        |                     ^
        |
      hint: Null value created here
        |
      1 | [1].toSet() { a: .b.c }
        |                   ^
        |
      trace:
        |
      1 | [1].toSet() { a: .b.c }
        | ^^^^^^^^^^^^^^^^^^^^^^^
        |
  - query: "let n = \"a\".parseInt()\nn! + 1"
    fails: null_value
    summary: |-
      error: Null value, due to invalid number
      at *query*:2:1
        |
      2 | n! + 1
        | ^^
        |
      hint: Null value created here
      at *query*:1:21
        |
      1 | let n = "a".parseInt()
        |                     ^^
        |
  - query: "[].first()!"
    fails: null_value
    summary: |-
      error: Null value, due to empty array
      at *query*:1:9
        |
      1 | [].first()!
        |         ^^^
        |
  - query: "let o = { a: null }\no.a!"
    fails: null_value
    summary: |-
      error: Null literal value
      at *query*:2:3
        |
      2 | o.a!
        |   ^^
        |
      hint: Null value created here
      at *query*:1:14
        |
      1 | let o = { a: null }
        |              ^^^^
        |
  - query: "null - 1"
    fails: invalid_function_invocation
    summary: |-
      error: The function `-` does not exist on `Null`
      at *query*:1:6
        |
      1 | null - 1
        |      ^
        |
      hint: Null value created here
        |
      1 | null - 1
        | ^^^^
        |
  - query: "(if (false) 1).x"
    fails: invalid_null_access
    summary: |-
      error: Cannot access `x` on null.
      at *query*:1:16
        |
      1 | (if (false) 1).x
        |                ^
        |
      hint: Null value created here
        |
      1 | (if (false) 1).x
        |  ^^^^^^^^^^^^
        |
  - query: "P(7).update({ a: 1 })"
    fails: document_not_found
    summary: |-
      error: Collection `P` does not contain document with id 7.
      at *query*:1:2
        |
      1 | P(7).update({ a: 1 })
        |  ^^^
        |
  - query: "P.create({})"
    fails: invalid_null_access
    summary: |-
      error: Cannot access `b` on null.
      at *check_constraint:c*:1:10
        |
      1 | d => d.a.b
        |          ^
        |
      hint: Null value created here
        |
      1 | d => d.a.b
        |        ^
        |
      trace:
      at *query*:1:9
        |
      1 | P.create({})
        |         ^^^^
        |
  - query: "let f = (f, n) => if (n == 0) { 1 / 0 } else { f(f, n - 1) }\nf(f, 1)"
    fails: divide_by_zero
    summary: |-
      error: Attempted integer division by zero.
      at *query*:1:37
        |
      1 | let f = (f, n) => if (n == 0) { 1 / 0 } else { f(f, n - 1) }
        |                                     ^
        |
        |
      1 | let f = (f, n) => if (n == 0) { 1 / 0 } else { f(f, n - 1) }
        |                                                 ^^^^^^^^^^
        |
      at *query*:2:2
        |
      2 | f(f, 1)
        |  ^^^^^^
        |
  - query: "log(\"a\")\ndbg({ b: 1 })\nabort(1)"
    fails: abort
    summary: |-
      error: Query aborted.
      at *query*:3:6
        |
      3 | abort(1)
        |      ^^^
        |

      info at *query*:1: a

      info: { b: 1 }
      at *query*:2:4
        |
      2 | dbg({ b: 1 })
        |    ^^^^^^^^^^
        |
  # A caller with a user-defined role sees only the frames of its own query.
  - query: "F({})"
    as: "@role/r"
    fails: invalid_null_access
    summary: |-
      error: Cannot access `b` on null.
      at *query*:1:2
        |
      1 | F({})
        |  ^^^^
        |
  # Calling a field that is not a function fails at its name, before the arguments are evaluated.
  - query: "{ a: 1 }.a(abort(2))"
    fails: invalid_function_invocation
    summary: |-
      error: `a`: Expected a function, found `Int`
      at *query*:1:10
        |
      1 | { a: 1 }.a(abort(2))
        |          ^
        |
  # A schema validation error is reported at the last call that wrote a definition.
  - query: |-
      let made = Role.create({ name: "s", privileges: { resource: "Nope", actions: {} } })
      Collection.create({ name: "Late" })
      made.name
    fails: invalid_schema
    summary: |-
      error: Invalid database schema update.
          error: Resource `Nope` does not exist
          at main.fsl:22:14
             |
          22 |   privileges Nope {
             |              ^^^^
             |
      at *query*:2:18
        |
      2 | Collection.create({ name: "Late" })
        |                  ^^^^^^^^^^^^^^^^^^
        |
  # An error in a function captured by a cursor is reported at the call to `Set.paginate`.
  - query: |-
      let p = [{ a: {} }, {}].toSet().map(x => x.a.b).paginate(1)
      Set.paginate(p.after!)
    fails: invalid_null_access
    summary: |-
      error: Cannot access `b` on null.
      at *query*:2:13
        |
      2 | Set.paginate(p.after!)
        |             ^^^^^^^^^^
        |
      hint: Null value created here
      at <no source>
  # A `!` after a `?.` on a missing document points to the origin of that document.
  - query: "P.byId(5)?.name!"
    fails: document_not_found
    summary: |-
      error: Collection `P` does not contain document with id 5.
      at *query*:1:12
        |
      1 | P.byId(5)?.name!
        |            ^^^^^
        |
      hint: Null value created here
        |
      1 | P.byId(5)?.name!
        |       ^^^
        |
  # Calling a field that is not a function marks the field name.
  - query: "{ a: 1 }.a(2)"
    fails: invalid_function_invocation
    summary: |-
      error: `a`: Expected a function, found `Int`
      at *query*:1:10
        |
      1 | { a: 1 }.a(2)
        |          ^
        |
  # A projection of a missing document is null, with the missing document as its cause.
  - query: "let p = P(5) { name }\np!"
    fails: document_not_found
    summary: |-
      error: Collection `P` does not contain document with id 5.
      at *query*:2:1
        |
      2 | p!
        | ^^
        |
      hint: Null value created here
      at *query*:1:9
        |
      1 | let p = P(5) { name }
        |         ^^^^^^^^^^^^^
        |
