# Rendering of error summaries. Each case has the query text, the error and the expected summary.
- fact: A hint on another line has its own location.
  text: "let city = null\ncity.name"
  error: {message: "Cannot access `name` on null.", span: [21, 25], hints: [["Null value created here", 11, 15]]}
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
- fact: A multi-line span is rendered as a bracket.
  text: "let total = [\n  1,\n  2\n]\ntotal.at(0)"
  error: {message: M, span: [12, 24]}
  summary: |-
    error: M
    at *query*:1:13
      |
    1 |   let total = [
      |  _____________^
    2 | |   1,
    3 | |   2
    4 | | ]
      | |_^
      |
- fact: A span that includes the end of its line is not a multi-line span.
  text: "a\nb"
  error: {message: M, span: [0, 1]}
  summary: |-
    error: M
    at *query*:1:1
      |
    1 | a
      | ^
      |
- fact: A span past the end of the text is moved to the end.
  text: "f(\n\n "
  error: {message: M, span: [5, 6]}
  summary: |-
    error: M
    at *query*:1:3
      |
    1 | f(
      |   ^
      |
- fact: An empty text counts as one space, and an empty span has no marker.
  text: ""
  error: {message: M, span: [0, 0]}
  summary: |-
    error: M
    at *query*:1:1
      |
    1 |
      |
      |
- fact: Columns and markers count UTF-16 code units, and a placeholder is shown as <value>.
  text: "\00\0 + '\U0001F600' + \01\0 + b"
  error: {message: M, span: [6, 9]}
  summary: |-
    error: M
    at *query*:1:11
      |
    1 | <value> + '😀' + <value> + b
      |           ^^^^
      |
- fact: A placeholder can itself be the location of the error.
  text: "a + \012\0"
  error: {message: M, span: [4, 8]}
  summary: |-
    error: M
    at *query*:1:5
      |
    1 | a + <value>
      |     ^^^^^^^
      |
- fact: Line numbers are aligned and trailing spaces are removed.
  text: "\n\n\n\n\n\n\n\n[  \n1]"
  error: {message: M, span: [8, 15]}
  summary: |-
    error: M
    at *query*:9:1
       |
     9 |   [
       |  _^
    10 | | 1]
       | |__^
       |
- fact: Constraint failures are listed below the message, with their paths.
  text: "C.create({})"
  error:
    message: Failed to create C.
    span: [8, 12]
    constraint_failures: [[[[a, b, 0, c], [d]], "one\ntwo"], [[], three]]
  summary: |-
    error: Failed to create C.
    constraint failures:
      a.b[0].c,d: one
          two
      three
    at *query*:1:9
      |
    1 | C.create({})
      |         ^^^^
      |
- fact: Stack frames have no heading if there are no hints.
  text: "f()"
  error: {message: M, span: [1, 3]}
  frames: [["*udf:f*", "x =>\n  g()", 8, 10], ["*predicate*", null, 0, 0], ["*query*", "f()", 1, 3]]
  summary: |-
    error: M
    at *query*:1:2
      |
    1 | f()
      |  ^^
      |
    at *udf:f*:2:4
      |
    2 |   g()
      |    ^^
      |
    at <no source>
      |
    1 | f()
      |  ^^
      |
- fact: The first stack frame after hints has the heading trace.
  text: "f()"
  error: {message: M, span: [1, 3], hints: [["H", 0, 1]]}
  frames: [["*udf:f*", "g()", 1, 3]]
  summary: |-
    error: M
    at *query*:1:2
      |
    1 | f()
      |  ^^
      |
    hint: H
      |
    1 | f()
      | ^
      |
    trace:
    at *udf:f*:1:2
      |
    1 | g()
      |  ^^
      |
- fact: Source text that the caller may not see has no location.
  text: null
  error: {message: M, span: [1, 3], hints: [["H", 0, 1]]}
  summary: |-
    error: M
    at <no source>
    hint: H
    at <no source>
