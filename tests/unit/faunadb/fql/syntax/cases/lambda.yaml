- fact: The body of a function or predicate is a single lambda, and a short lambda needs parentheses.
  cases:
  - text: x => x
    tree: (Lambda [(Parameter x)] x)
  - text: "(doc) => doc.a == 1\n"
    tree: (Lambda [(Parameter doc)] (Binary '==' (Chain doc [(Field a)]) 1))
  - text: (.a)
    tree: (ShortLambda (Chain this [(Field a)]))
  - text: (x => x)
    tree: (Lambda [(Parameter x)] x)
  - text: .a
    error:
    - 1:1-2 Invalid anonymous field access
  - text: '1'
    error:
    - 1:1-1 Body must be a lambda expression.; Expression is not a lambda.
  - text: a; b
    error:
    - 1:1-4 Body must be a lambda expression.; Expression is not a lambda.
  - text: let a = 1
    error:
    - 1:1-9 Body must be a lambda expression.; Expression is not a lambda.
  - text: ''
    error:
    - 1:1-1 Unexpected end of query. Expected statement or expression
  - text: x => x; 1
    error:
    - 1:1-9 Body must be a lambda expression.; Expression is not a lambda.
  - text: ((.a))
    error:
    - 1:1-6 Body must be a lambda expression.; Expression is not a lambda.
