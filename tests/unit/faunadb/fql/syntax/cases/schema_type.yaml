- fact: A field of a plain object may have a default.
  cases:
  - text: '{ a: Int = 1, b: String? }'
    tree: (TypeObject [(TypeField a (TypeName Int) 1) (TypeField b (TypeNullable (TypeName String)))])
  - text: '{ a: { b: Int = 1 + 2 } }'
    tree: (TypeObject [(TypeField a (TypeObject [(TypeField b (TypeName Int) (Binary '+' 1 2))]))])
  - text: Int
    tree: (TypeName Int)
  - text: '{ a: Int = 1 } | Null'
    error:
    - 1:12-1 Default values are not allowed here
  - text: '{ a: Int = 1 }?'
    error:
    - 1:12-1 Default values are not allowed here
  - text: '{ a: Int = 1, ... }'
    error:
    - 1:12-1 Default values are not allowed here
  - text: '{ a: { b: Int = 1 } = { b: 2 } }'
    error:
    - 1:17-1 Default values are not allowed here
  - text: 'Array<{ a: Int = 1 }>'
    error:
    - 1:18-1 Default values are not allowed here
  - text: '{ *: { a: Int = 1 } }'
    error:
    - 1:17-1 Default values are not allowed here
