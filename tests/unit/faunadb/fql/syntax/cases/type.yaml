- fact: A type is a literal or a name, optionally dotted and with type arguments.
  cases:
  - text: Int
    tree: (TypeName Int)
  - text: A.B
    tree: (TypeName 'A.B')
  - text: Array<Int>
    tree: (TypeApplication Array [(TypeName Int)])
  - text: A<B<C>, D,>
    tree: (TypeApplication A [(TypeApplication B [(TypeName C)]) (TypeName D)])
  - text: A<>
    error:
    - 1:3-1 Expected type
  - text: A<B
    error:
    - 1:4-1 Expected `,` or `>`
  - text: 'null'
    tree: (TypeName null)
  - text: '"a"'
    tree: '''a'''
  - text: '''a'''
    tree: '''a'''
  - text: '42'
    tree: '42'
  - text: '-1'
    tree: '-1'
  - text: '- 1'
    tree: '-1'
  - text: + 2
    tree: '2'
  - text: 'true'
    tree: 'True'
  - text: 'false'
    tree: 'False'
  - text: '1.5'
    error:
    - 1:1-1 Expected type
  - text: '9223372036854775808'
    tree: '9223372036854775808'
  - text: -a
    error:
    - 1:1-1 Expected type
  - text: '='
    error:
    - 1:1-1 Expected type
  - text: A B
    error:
    - 1:3-1 Expected end-of-input
  - text: '"a#{b}"'
    error:
    - 1:1-1 Expected type
- fact: Precedence increases from right-associative functions through unions and intersections to the ? suffix.
  cases:
  - text: A | B & C | D
    tree: (TypeUnion [(TypeName A) (TypeIntersection [(TypeName B) (TypeName C)]) (TypeName D)])
  - text: A & B | C
    tree: (TypeUnion [(TypeIntersection [(TypeName A) (TypeName B)]) (TypeName C)])
  - text: A => B | C
    tree: (TypeFunction [(TypeParameter (TypeName A))] (TypeUnion [(TypeName B) (TypeName C)]))
  - text: A | B => C
    tree: (TypeFunction [(TypeParameter (TypeUnion [(TypeName A) (TypeName B)]))] (TypeName C))
  - text: A => B => C
    tree: (TypeFunction [(TypeParameter (TypeName A))] (TypeFunction [(TypeParameter (TypeName B))] (TypeName
      C)))
  - text: A?
    tree: (TypeNullable (TypeName A))
  - text: A??
    tree: (TypeNullable (TypeNullable (TypeName A)))
  - text: A | B?
    tree: (TypeUnion [(TypeName A) (TypeNullable (TypeName B))])
  - text: (A | B)?
    tree: (TypeNullable (TypeUnion [(TypeName A) (TypeName B)]))
  - text: A => B?
    tree: (TypeFunction [(TypeParameter (TypeName A))] (TypeNullable (TypeName B)))
  - text: "A\n| B"
    error:
    - 2:1-1 Expected end-of-input
  - text: "A |\nB"
    tree: (TypeUnion [(TypeName A) (TypeName B)])
  - text: 'A | '
    error:
    - 1:5-1 Expected type
  - text: A || B
    error:
    - 1:3-1 Expected end-of-input
- fact: Parentheses group one type or form a tuple, and names are allowed only for function parameters.
  cases:
  - text: (A)
    tree: (TypeName A)
  - text: ()
    tree: (TypeTuple [])
  - text: (A, B)
    tree: (TypeTuple [(TypeName A) (TypeName B)])
  - text: (A, B,)
    tree: (TypeTuple [(TypeName A) (TypeName B)])
  - text: '[A, B]'
    tree: (TypeTuple [(TypeName A) (TypeName B)])
  - text: '[]'
    tree: (TypeTuple [])
  - text: () => A
    tree: (TypeFunction [] (TypeName A))
  - text: (A) => B
    tree: (TypeFunction [(TypeParameter (TypeName A))] (TypeName B))
  - text: (A, B) => C
    tree: (TypeFunction [(TypeParameter (TypeName A)) (TypeParameter (TypeName B))] (TypeName C))
  - text: '[A, B] => C'
    tree: (TypeFunction [(TypeParameter (TypeName A)) (TypeParameter (TypeName B))] (TypeName C))
  - text: '(a: A, b: B) => C'
    tree: (TypeFunction [(TypeParameter a (TypeName A)) (TypeParameter b (TypeName B))] (TypeName C))
  - text: '(a: A, b: ...B) => C'
    tree: (TypeFunction [(TypeParameter a (TypeName A))] (TypeParameter b (TypeName B)) (TypeName C))
  - text: '(a: A, ...b: B) => C'
    error:
    - 1:12-1 Expected `)` or `,`
  - text: (...A) => B
    tree: (TypeFunction [] (TypeParameter (TypeName A)) (TypeName B))
  - text: '(a: A)'
    error:
    - 1:2-4 Only lambda argument types may be named
  - text: (...A)
    error:
    - 1:2-4 Invalid variadic argument
  - text: '(a: A) | B'
    error:
    - 1:2-4 Only lambda argument types may be named
  - text: '(a: A)?'
    error:
    - 1:2-4 Only lambda argument types may be named
  - text: '(a: A, B) => C'
    error:
    - 1:1-9 All parameters must be named, or none
  - text: (...A, B) => C
    error:
    - 1:2-4 Invalid variadic argument
  - text: (...A, ...B) => C
    error:
    - 1:2-4 Invalid variadic argument
  - text: (A
    error:
    - 1:3-1 Expected `)` or `,`
  - text: (A B)
    error:
    - 1:4-1 Expected `)` or `,`
  - text: '((a: A) => B) => C'
    tree: (TypeFunction [(TypeParameter (TypeFunction [(TypeParameter a (TypeName A))] (TypeName B)))]
      (TypeName C))
- fact: An object type has fields separated by newlines or commas, then an optional wildcard or ellipsis.
  cases:
  - text: '{}'
    tree: (TypeObject [])
  - text: '{ a: A, ''b c'': B }'
    tree: (TypeObject [(TypeField a (TypeName A)) (TypeField 'b c' (TypeName B))])
  - text: "{ a: A\n b: B; c: C }"
    tree: (TypeObject [(TypeField a (TypeName A)) (TypeField b (TypeName B)) (TypeField c (TypeName C))])
  - text: '{ *: Any }'
    tree: (TypeObject [] (TypeName Any))
  - text: '{ a: A, *: B }'
    tree: (TypeObject [(TypeField a (TypeName A))] (TypeName B))
  - text: '{ a: A, ... }'
    tree: (TypeObject [(TypeField a (TypeName A))] open)
  - text: '{ a: A, *: B, c: C }'
    error:
    - 1:15-4 Wildcard must be the last element in an object
  - text: '{ ..., a: A }'
    error:
    - 1:8-4 Interface must be the last element in an object
  - text: '{ a: A, a: B }'
    error:
    - 1:9-1 Duplicate key
  - text: '{ a A }'
    error:
    - 1:5-1 Expected `:`
  - text: '{ a: A b: B }'
    error:
    - 1:8-1 Expected `,` or `}`
  - text: '{ 1: A }'
    error:
    - 1:3-1 Expected identifier
  - text: '{ if: A }'
    tree: (TypeObject [(TypeField if (TypeName A))])
  - text: '{ a: A'
    error:
    - 1:7-1 Expected `,` or `}`
- fact: A default is rejected outside a schema.
  cases:
  - text: '{ a: Int = 1 }'
    error:
    - 1:12-1 Default values are not allowed here
  - text: '{ a: { b: Int = 1 } | Null }'
    error:
    - 1:17-1 Default values are not allowed here
