- fact: A collection has fields, computed fields, a wildcard, indexes, constraints, settings and migrations.
  cases:
  - text: "// Things we sell\n// and do not\n@alias(Goods)\ncollection Product {\n  name: String\n  price:\
      \ Int? = 0; tags: Array<String> = []\n  address: { city: String = \"x\", *: Any }\n  index: Int\n\
      \  *: Any\n  compute total: Number = (doc) => doc.price * 2\n  compute short = (.name)\n  index\
      \ byName { terms [.name, mva(.tags)] values [desc(.price), asc(mva(.tags)), mva(.x), .y[\"z\"][0]]\
      \ }\n  index all { }\n  unique [.name, .price]\n  check positive ((doc) => doc.price > 0)\n  history_days\
      \ 3\n  ttl_days 5\n  document_ttls true\n  migrations {\n    add .a\n    backfill .a = 1 + 2\n \
      \   drop .b\n    move .c -> .d\n    split .e -> .f, .g\n    move_conflicts .h\n    move_wildcard\
      \ .h\n    add_wildcard\n  }\n}"
    tree: (Collection (Name Product) (Name Goods) [(DefinedField (Name name) (TypeName String)) (DefinedField
      (Name price) (TypeNullable (TypeName Int)) 0) (DefinedField (Name tags) (TypeApplication Array [(TypeName
      String)]) (Array [])) (DefinedField (Name address) (TypeObject [(TypeField city (TypeName String)
      'x')] (TypeName Any))) (DefinedField (Name index) (TypeName Int)) (DefinedField (Name '*') (TypeName
      Any)) (ComputedField (Name total) (TypeName Number) (Lambda [(Parameter doc)] (Binary '*' (Chain
      doc [(Field price)]) 2))) (ComputedField (Name short) (ShortLambda (Chain this [(Field name)])))
      (Index (Name byName) [(IndexedPath ['name']) (IndexedPath ['tags'] mva)] [(IndexedPath ['price']
      descending) (IndexedPath ['tags'] mva) (IndexedPath ['x'] mva) (IndexedPath ['y' 'z' 0])]) (Index
      (Name all) [] []) (Unique [(IndexedPath ['name']) (IndexedPath ['price'])]) (Check (Name positive)
      (Lambda [(Parameter doc)] (Binary '>' (Chain doc [(Field price)]) 0))) (Setting history_days 3)
      (Setting ttl_days 5) (Setting document_ttls value) (Migrations [(Migration add [['a']]) (Migration
      backfill [['a']] (Binary '+' 1 2)) (Migration drop [['b']]) (Migration move [['c'] ['d']]) (Migration
      split [['e'] ['f'] ['g']]) (Migration move_conflicts [['h']]) (Migration move_wildcard [['h']])
      (Migration add_wildcard [])])])
  - text: collection 'old-name' {}
    tree: (Collection (Name 'old-name') [])
  - text: 'collection C { ''a'': Int; compute compute: Int = x => 1; compute: Int }'
    error:
    - 1:57-7 Duplicate field `compute`
  - text: "collection A {\n  compute s = (.a)\n  *: Any\n}"
    tree: (Collection (Name A) [(ComputedField (Name s) (ShortLambda (Chain this [(Field a)]))) (DefinedField
      (Name '*') (TypeName Any))])
- fact: A function has a block and parameters, which are either all typed or all untyped.
  cases:
  - text: '@role(server) @alias(G) function f(a: Int, ...b: String): Int { let x = a; x }'
    tree: (Function (Name f) (Name G) (Name server) [(Argument (Name a) (TypeName Int))] (Argument (Name
      b) (TypeName String)) (TypeName Int) [34 61] (Block [(Let x a) x]))
  - text: function f() { 1 }
    tree: (Function (Name f) [] [10 12] (Block [1]))
  - text: function f(a, b,) { a }
    tree: (Function (Name f) [(Argument (Name a)) (Argument (Name b))] [10 17] (Block [a]))
  - text: 'function f(a: Int, b): Int { 1 }'
    error:
    - 1:20-1 All or no arguments must have a type
  - text: 'function f(a: Int) { 1 }'
    error:
    - 1:18-1 Return type is required when arguments have a type
  - text: 'function f(a): Int { 1 }'
    error:
    - 1:16-3 Return type is not allowed when arguments do not have a type
  - text: 'function f(a, b: Int): Int { 1 }'
    error:
    - 1:15-1 All or no arguments must have a type
    - 1:24-3 Return type is not allowed when arguments do not have a type
  - text: function f(a, _, _, ...a) { 1 }
    error:
    - 1:24-1 Duplicate lambda argument
  - text: function f(...a, b) { 1 }
    error:
    - 1:12-4 Variadic argument must be the last argument.
  - text: function f() { }
    error:
    - 1:16-1 Unexpected end of block. Expected statement or expression
  - text: function f() 1
    error:
    - 1:11-4 Expected a function definition
  - text: function f(a b) { 1 }
    error:
    - 1:14-1 Expected `)` or `,`
- fact: A role has privileges and memberships, each with an optional predicate.
  cases:
  - text: "role R {\n  privileges Product {\n    create\n    read { predicate ((doc) => doc.a) }\n   \
      \ write { predicate ((a, b) => a == b) }\n  }\n  membership User\n  membership Admin { predicate\
      \ (.active) }\n}"
    tree: (Role (Name R) [(Privileges (Name Product) [(Action create) (Action read (Lambda [(Parameter
      doc)] (Chain doc [(Field a)]))) (Action write (Lambda [(Parameter a) (Parameter b)] (Binary '=='
      a b)))])] [(Membership (Name User)) (Membership (Name Admin) (ShortLambda (Chain this [(Field active)])))])
  - text: role R { privileges C { fly } }
    error:
    - 1:25-3 Invalid action `fly`
  - text: role R { privileges C { read; read } privileges C { } }
    error:
    - 1:31-4 Duplicate action `read`
  - text: role R { privileges C { read }; privileges C { } }
    error:
    - 1:44-1 Duplicate privileges `C`
  - text: role R { member C }
    error:
    - 1:10-6 Invalid member `member`
  - text: role R { membership C { predicate 1 } }
    error:
    - 1:35-1 Expected lambda predicate
  - text: role R { membership C { condition 1 } }
    error:
    - 1:25-9 Expecting a predicate
  - text: role R { membership C { } }
    error:
    - 1:23-3 Expected a single predicate member
  - text: role R { membership C; membership C }
    error:
    - 1:35-1 Duplicate membership `C`
  - text: '@role(x) role R { }'
    error:
    - 1:1-8 Annotations are not allowed here
- fact: An access provider has an issuer, a JWKS URI and roles.
  cases:
  - text: "access provider P { issuer \"https://x\"; jwks_uri \"https://x/k\"\n role R\n role S { predicate\
      \ (j => j.a) } }"
    tree: (AccessProvider (Name P) 'https://x' 'https://x/k' [(Membership (Name R)) (Membership (Name
      S) (Lambda [(Parameter j)] (Chain j [(Field a)])))])
  - text: access P { }
    error:
    - 1:8-1 Expected provider
  - text: access provider P { }
    error:
    - 1:19-3 Missing issuer
    - 1:19-3 Missing jwks uri
  - text: access provider P { issuer 1 }
    error:
    - 1:28-1 Expected string literal
  - text: access provider P { issuer "#{a}" }
    error:
    - 1:28-1 Cannot interpolate values in a string literal
  - text: access provider P { issuer "a"; issuer "b"; jwks_uri "c" }
    error:
    - 1:33-6 Duplicate issuer
  - text: access provider P { kind 1 }
    error:
    - 1:21-4 Invalid member `kind`
- fact: Items are separated by newlines or semicolons.
  cases:
  - text: ''
    tree: ''
  - text: " // nothing\n"
    tree: ''
  - text: ";role A { };role B { }\n\nrole C {}"
    tree: (Role (Name A) [] []) (Role (Name B) [] []) (Role (Name C) [] [])
  - text: role A { } role B { }
    error:
    - 1:12-1 Expected end-of-input
  - text: index x { }
    error:
    - 1:1-5 Invalid schema item `index`
  - text: '1'
    error:
    - 1:1-1 Expected identifier
  - text: role A {
    error:
    - 1:9-1 Expected identifier
  - text: role A
    error:
    - 1:1-6 Missing required value
- fact: A truncated item reports its missing name or value.
  cases:
  - text: collection { }
    error:
    - 1:1-10 Missing required name
  - text: role R { privileges { read } }
    error:
    - 1:10-10 Missing required name
  - text: collection A { history_days }
    error:
    - 1:16-12 Missing required value
  - text: "collection A { a: Int; index i\n}"
    error:
    - 1:24-7 Missing required value
  - text: collection A { index i { terms } }
    error:
    - 1:26-5 Missing required value
  - text: role R { membership A { predicate } }
    error:
    - 1:25-9 Missing required value
- fact: Duplicate items and members are rejected.
  cases:
  - text: collection A { }; function A() { 1 }
    error:
    - 1:28-1 Duplicate collection or function `A`
  - text: role A { }; role A { }
    error:
    - 1:18-1 Duplicate role `A`
  - text: access provider A { issuer '1'; jwks_uri '2' }; access provider A { issuer '1'; jwks_uri '2'
      }
    error:
    - 1:65-1 Duplicate access provider `A`
  - text: 'collection A { a: Int; a: Int }'
    error:
    - 1:24-1 Duplicate field `a`
  - text: 'collection A { *: Any; *: Any }'
    error:
    - 1:24-1 Duplicate field `*`
  - text: collection A { index a { }; index a { terms [.a]; terms [.b] } }
    error:
    - 1:35-1 Duplicate index name `a`
    - 1:51-5 Duplicate terms definition
  - text: collection A { unique [.a, .b]; unique [.b, .a] }
    error:
    - 1:33-15 Duplicate unique constraint.
  - text: collection A { check a (x => 1); check a (x => 2) }
    error:
    - 1:40-1 Duplicate check constraint name `a`
  - text: collection A { history_days 1; history_days 2 }
    error:
    - 1:32-14 Duplicate history days
  - text: '@alias(B) @alias(C) collection A { }'
    error:
    - 1:11-9 Duplicate annotation `alias`
  - text: collection A { migrations { add .a }; migrations { add .b } }
    error:
    - 1:39-10 Duplicate migration block
  - text: '@alias(A) collection A { }'
    error:
    - 1:8-1 Duplicate collection or function `A`
- fact: Invalid collection members are reported at their position.
  cases:
  - text: '@role(x) collection A { }'
    error:
    - 1:1-8 Annotation not supported here
  - text: '@foo(x) collection A { }'
    error:
    - 1:2-1 Expected identifier
  - text: 'collection A { @alias(b) a: Int }'
    error:
    - 1:16-1 Annotations are not allowed here
  - text: collection A 1
    error:
    - 1:14-1 Expected a block
  - text: 'collection A { history_days x 3; unique y [.a] }'
    error:
    - 1:29-1 Name is not allowed here
    - 1:41-1 Name is not allowed here
  - text: collection A { unique 3 }
    error:
    - 1:23-1 Expected an array of terms
    - 1:23-1 Expected non-empty terms for a unique constraint
  - text: collection A { migrations 3 }
    error:
    - 1:27-1 Expected a migration block
  - text: collection A { migrations { split .a -> .x, .y, .x } }
    error:
    - 1:41-10 Expected list of fields with no duplicates
  - text: collection A { check c { } }
    error:
    - 1:24-1 Expected an expression literal
  - text: collection A { check c }
    error:
    - 1:16-7 Missing required value
  - text: role R { privileges A { read 3 } }
    error:
    - 1:30-1 Expected a block
  - text: 'collection A { id: Int; ttl: Time }'
    error:
    - 1:16-2 Invalid reserved name `id`
    - 1:25-3 Invalid reserved name `ttl`
  - text: 'collection A { ''a-b'': Int }'
    error:
    - 1:16-5 Invalid identifier `a-b`
  - text: collection A { a = 1 }
    error:
    - 1:18-1 Expected a type signature
  - text: collection A { foo }
    error:
    - 1:16-3 Invalid field or member `foo`
  - text: 'collection A { a: Int b: Int }'
    error:
    - 1:23-1 Expected `}`
  - text: 'collection A { *: Any = 1 }'
    error:
    - 1:25-1 No default allowed for wildcard field
  - text: 'collection A { compute a: Int }'
    error:
    - 1:24-1 Computed fields require a value
  - text: collection A { compute a = 1 }
    error:
    - 1:28-1 Expected lambda
  - text: collection A { index { } }
    error:
    - 1:16-5 Missing required name
  - text: collection A { index 'a-b' { } }
    error:
    - 1:22-5 Invalid identifier `a-b`
  - text: collection A { index a 1 }
    error:
    - 1:24-1 Expected a block
  - text: collection A { index a { foo [.a] } }
    error:
    - 1:26-3 Invalid member `foo`
  - text: collection A { index a { terms .a } }
    error:
    - 1:32-1 Expected an array of terms
  - text: collection A { index a { terms [asc(.a)] } }
    error:
    - 1:33-3 Expected 'mva'
  - text: collection A { index a { values [foo(.a)] } }
    error:
    - 1:34-3 Expected 'asc', 'desc', or 'mva'
  - text: collection A { index a { values [asc(desc(.a))] } }
    error:
    - 1:38-4 Expected 'asc', 'desc', or 'mva'
  - text: collection A { index a { values [mva(mva(.a))] } }
    error:
    - 1:38-3 Expected 'asc', 'desc', or 'mva'
  - text: collection A { index a { terms [a, .b()] } }
    error:
    - 1:33-1 Invalid field path
    - 1:36-4 Invalid field path
  - text: collection A { index a { terms [mva(.a, .b)] } }
    error:
    - 1:33-11 Invalid field path
  - text: collection A { unique [] }
    error:
    - 1:23-2 Expected non-empty terms for a unique constraint
  - text: collection A { check a x => 1 }
    error:
    - 1:24-6 Expected lambda check predicate; Check constraints require parenthesis around the lambda
  - text: collection A { check a (1) }
    error:
    - 1:25-1 Expected lambda check predicate; Check constraints require parenthesis around the lambda
  - text: collection A { history_days true }
    error:
    - 1:29-4 Expected integer literal
  - text: collection A { history_days -1 }
    tree: (Collection (Name A) [(Setting history_days -1)])
  - text: collection A { ttl_days 1.5 }
    error:
    - 1:25-3 Expected integer literal
  - text: collection A { document_ttls 1 }
    error:
    - 1:30-1 Expected boolean literal
  - text: collection A { migrations { } }
    error:
    - 1:27-3 Empty migration blocks are not allowed
  - text: collection A { migrations { foo .a } }
    error:
    - 1:29-3 Only migrations are allowed in migration blocks
  - text: collection A { migrations { split .a -> .b } }
    error:
    - 1:29-14 Expected at least two fields to split into
  - text: collection A { migrations { add .a[0] } }
    error:
    - 1:33-1 Cannot index into an item in a migration path
  - text: collection A { migrations { move .a .b } }
    error:
    - 1:40-1 Expected `->`
  - text: collection A { 1 }
    error:
    - 1:16-1 Expected identifier
  - text: collection '' { }
    error:
    - 1:12-1 Expected identifier
  - text: 'collection A { a: { b: Int = 1 } | Null }'
    error:
    - 1:30-1 Default values are not allowed here
