- fact: A path consists of dotted names, and of keys and indexes in brackets.
  cases:
  - text: .a
    path:
    - a
  - text: .a.b
    path:
    - a
    - b
  - text: .a["b c"][0]
    path:
    - a
    - b c
    - 0
  - text: .["a"]
    path:
    - a
  - text: a
    error:
    - 1:1-1 Invalid field path
  - text: .a()
    error:
    - 1:1-4 Invalid field path
  - text: .a[-1]
    error:
    - 1:1-6 Invalid field path
  - text: .a[true]
    error:
    - 1:1-8 Invalid field path
  - text: .a?.b
    error:
    - 1:1-5 Invalid field path
  - text: .a!
    error:
    - 1:1-3 Invalid field path
  - text: .a[0, 1]
    error:
    - 1:1-8 Invalid field path
  - text: .a + 1
    error:
    - 1:1-6 Invalid field path
  - text: (.a)
    error:
    - 1:1-4 Invalid field path
  - text: .a b
    error:
    - 1:4-1 Expected end-of-input
