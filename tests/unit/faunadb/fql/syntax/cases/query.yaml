- fact: Identifiers are ASCII and may contain primes, so a quote directly after one does not start a string.
  cases:
  - text: a_1'
    tree: a_1'
  - text: it's
    tree: it's
  - text: _
    tree: _
  - text: "\xE9"
    error:
    - 1:1-1 Expected expression
- fact: Integers are decimal without a leading zero, hexadecimal, octal or binary, and may contain underscores.
  cases:
  - text: '0'
    tree: '0'
  - text: '1_000'
    tree: '1000'
  - text: '0xFF'
    tree: '255'
  - text: 0o17
    tree: '15'
  - text: '0b1_0'
    tree: '2'
  - text: '0x_F'
    tree: '15'
  - text: '012'
    error:
    - 1:2-1 Expected end-of-input
  - text: 0x
    error:
    - 1:2-1 Expected end-of-input
  - text: 1abc
    error:
    - 1:2-1 Expected end-of-input
- fact: An integer beyond 64 bits is a double, and the sign is part of the literal.
  cases:
  - text: '9223372036854775807'
    tree: '9223372036854775807'
  - text: '9223372036854775808'
    tree: '9.223372036854776e+18'
  - text: '-9223372036854775808'
    tree: '-9223372036854775808'
  - text: '-9223372036854775809'
    tree: '-9.223372036854776e+18'
  - text: '0xFFFFFFFFFFFFFFFF'
    tree: '1.8446744073709552e+19'
  - text: '+1'
    tree: '1'
  - text: '- 1'
    tree: '-1'
  - text: -/* x */1
    tree: '-1'
  - text: "-\n1"
    error:
    - 2:1-1 Expected expression
- fact: A double has digits on both sides of its decimal point, or an exponent.
  cases:
  - text: '1.5'
    tree: '1.5'
  - text: 1e3
    tree: '1000.0'
  - text: '2.5e-3'
    tree: '0.0025'
  - text: 1E+2
    tree: '100.0'
  - text: '1.'
    error:
    - 1:3-1 Expected identifier
  - text: '.5'
    error:
    - 1:2-1 Expected `(`, `[`, or identifier
  - text: 1.e3
    tree: (Chain 1 [(Field e3)])
  - text: 1e
    error:
    - 1:2-1 Expected end-of-input
  - text: 1e999
    tree: inf
  - text: '1_0.2_5'
    tree: '10.25'
- fact: Single-quoted strings support escapes but not interpolation.
  cases:
  - text: '''a#{b}'''
    tree: '''a#{b}'''
  - text: '''\\ \0 \'' \" \` \n \r \v \t \b \f \#'''
    tree: '''\\ \x00 \'' " ` \n \r \x0b \t \x08 \x0c #'''
  - text: '''\x41\u00e9\u{1F600}'''
    tree: "'A\xE9\U0001F600'"
  - text: "'a\nb'"
    tree: '''a\nb'''
  - text: '''\q'''
    error:
    - 1:3-1 Expected escape code
  - text: '''\u{110000}'''
    error:
    - 1:2-10 Invalid escape; outside of valid unicode range
  - text: '''\ud800'''
    error:
    - 1:2-6 Invalid escape; surrogates are disallowed
  - text: '''\x4'''
    error:
    - 1:3-1 Expected escape code
  - text: '''a'
    error:
    - 1:3-1 Expected `'`
  - text: "'\u200B'"
    error:
    - 1:2-1 Expected `'`
  - text: "'\0'"
    error:
    - 1:2-1 Expected `'`
- fact: Double-quoted strings are interpolated.
  cases:
  - text: '""'
    tree: ''''''
  - text: '"a#b"'
    tree: '''a#b'''
  - text: '"a#{b}c"'
    tree: (Template ['a' b 'c'])
  - text: '"#{a}#{b}"'
    tree: (Template [a b])
  - text: '"#{ { x: "#{1}" }.x }"'
    tree: (Template [(Chain (Object [(Entry x (Template [1]))]) [(Field x)])])
  - text: '"#{a'
    error:
    - 1:5-1 Expected `}`
  - text: '"#{}"'
    error:
    - 1:4-1 Expected expression
  - text: '"#{a b}"'
    error:
    - 1:6-1 Expected `}`
  - text: '"#{.a}"'
    error:
    - 1:4-2 Invalid anonymous field access
  - text: '"a'
    error:
    - 1:3-1 Expected `"`
  - text: '"#{"a}"'
    error:
    - 1:8-1 Expected `}`
- fact: A <<- heredoc is raw text with the common indentation removed.
  cases:
  - text: "<<-END\n  a #{b}\n    c\\n\n  END"
    tree: '''a #{b}\n  c\\n\n'''
  - text: "<<-END\n\n\n a\n\n b\nEND"
    tree: '''a\n\nb\n'''
  - text: "<<-E\nEND\nE"
    tree: '''END\n'''
  - text: "<<-END\nEND"
    tree: ''''''
  - text: "<<-END\n  a\n \n END"
    tree: ''' a\n\n'''
  - text: "<<-END\n a"
    error:
    - 2:3-1 Expected `END`
  - text: "<<-END a\n"
    error:
    - 1:4-1 Expected heredoc delimiter on a line of its own
  - text: "<<-E\n a\nE.length"
    tree: (Chain 'a\n' [(Field length)])
- fact: A <<+ heredoc is interpolated.
  cases:
  - text: "<<+END\n  a #{b}\n    c # d\nEND"
    tree: '(Template [''a '' b ''\n  c # d\n''])'
  - text: "<<+E\nE"
    tree: ''''''
  - text: "<<+E\n  #{a}\n  E"
    tree: (Template [a '\n'])
  - text: "<<+E\n  a\n#{b}\nE"
    tree: (Template ['  a\n' b '\n'])
  - text: "<<+E\n a#{\n b\n }c\n E"
    tree: (Template ['a' b 'c\n'])
  - text: "<<+E\n a#{b"
    error:
    - 2:6-1 Expected `}`
  - text: "<<+E\n  a\n"
    error:
    - 3:1-1 Expected `E`
- fact: Block comments nest, and only line comments terminate a line.
  cases:
  - text: "a // b\nc"
    tree: a c
  - text: "a /* b /* c */ d\n */ + e"
    tree: (Binary '+' a e)
  - text: a /* b
    error:
    - 1:7-1 Expected `*/`
  - text: "a /* \n */ b"
    error:
    - 2:5-1 Expected end-of-input
  - text: 1 // x
    tree: '1'
  - text: "a /* \x01 */"
    error:
    - 1:6-1 Expected `*/`
- fact: Newlines and semicolons separate statements.
  cases:
  - text: a;b
    tree: a b
  - text: "a\nb"
    tree: a b
  - text: "a;;\n;b;"
    tree: a b
  - text: a b
    error:
    - 1:3-1 Expected end-of-input
  - text: ;a
    error:
    - 1:1-1 Unexpected end of query. Expected statement or expression
  - text: "\n\n a \n"
    tree: a
  - text: ''
    error:
    - 1:1-1 Unexpected end of query. Expected statement or expression
  - text: ' // nothing'
    error:
    - 1:12-1 Unexpected end of query. Expected statement or expression
  - text: "{ a\nb }"
    tree: (Block [a b])
  - text: '{ a b }'
    error:
    - 1:5-1 Expected `}`
  - text: '{ a; '
    error:
    - 1:6-1 Expected `}`
- fact: A method chain continues after a newline before a dot, but not before a bracket.
  cases:
  - text: "a\n.b"
    tree: (Chain a [(Field b)])
  - text: "a\n // c\n ?.b"
    tree: (Chain a [(Field b optional)])
  - text: "a.\nb"
    tree: (Chain a [(Field b)])
  - text: "a\n(b)"
    tree: a (Tuple [b])
  - text: "a\n[b]"
    tree: a (Array [b])
  - text: "a\n!"
    error:
    - 2:2-1 Expected expression
  - text: "a.b\n(c)"
    tree: (Chain a [(Field b)]) (Tuple [c])
  - text: a ?. (b)
    tree: (Chain a [(Call [b] optional)])
  - text: "a ?.\n(b)"
    tree: (Chain a [(Call [b] optional)])
  - text: a . b ( c )
    tree: (Chain a [(Method b [c])])
  - text: "a\n { b }"
    tree: a (Block [b])
- fact: An operator that cannot start a statement continues the previous line.
  cases:
  - text: "a\n?? b"
    tree: (Logical '??' [a b])
  - text: "a\n|| b"
    tree: (Logical '||' [a b])
  - text: "a\n&& b"
    tree: (Logical '&&' [a b])
  - text: "a\n| b"
    tree: (Binary '|' a b)
  - text: "a\n^ b"
    tree: (Binary '^' a b)
  - text: "a\n& b"
    tree: (Binary '&' a b)
  - text: "a\n+ 1"
    tree: a 1
  - text: "a\n- b"
    tree: a (Unary '-' b)
  - text: "a\n* b"
    error:
    - 2:1-1 Expected expression
  - text: "a\n== b"
    error:
    - 2:1-1 Expected expression
  - text: "a\nisa b"
    error:
    - 2:1-3 Invalid identifier; `isa` is a keyword
  - text: "a +\nb"
    tree: (Binary '+' a b)
- fact: Precedence increases in the order ?? || && == < isa | ^ & + * **.
  cases:
  - text: a ?? b || c && d == e < f isa g | h ^ i & j + k * l ** m
    tree: (Logical '??' [a (Logical '||' [b (Logical '&&' [c (Binary '==' d (Binary '<' e (Binary isa
      f (Binary '|' g (Binary '^' h (Binary '&' i (Binary '+' j (Binary '*' k (Binary '**' l m)))))))))])])])
  - text: a ** b * c + d & e ^ f | g isa h < i == j && k || l ?? m
    tree: (Logical '??' [(Logical '||' [(Logical '&&' [(Binary '==' (Binary '<' (Binary isa (Binary '|'
      (Binary '^' (Binary '&' (Binary '+' (Binary '*' (Binary '**' a b) c) d) e) f) g) h) i) j) k]) l])
      m])
  - text: a - b - c
    tree: (Binary '-' (Binary '-' a b) c)
  - text: a ** b ** c
    tree: (Binary '**' a (Binary '**' b c))
  - text: a < b <= c
    tree: (Binary '<=' (Binary '<' a b) c)
  - text: a / b % c * d
    tree: (Binary '*' (Binary '%' (Binary '/' a b) c) d)
  - text: a == b != c =~ d !~ e
    tree: (Binary '!~' (Binary '=~' (Binary '!=' (Binary '==' a b) c) d) e)
  - text: a->b
    error:
    - 1:2-1 Expected end-of-input
- fact: A sequence of the same short-circuit operator is one node, unless parentheses split it.
  cases:
  - text: a && b && c
    tree: (Logical '&&' [a b c])
  - text: a || b || c
    tree: (Logical '||' [a b c])
  - text: a ?? b ?? c
    tree: (Logical '??' [a b c])
  - text: (a && b) && c
    tree: (Logical '&&' [(Tuple [(Logical '&&' [a b])]) c])
  - text: a && (b && c)
    tree: (Logical '&&' [a (Tuple [(Logical '&&' [b c])])])
  - text: a || b && c || d
    tree: (Logical '||' [a (Logical '&&' [b c]) d])
- fact: A prefix operator applies to its operand including the postfix chain.
  cases:
  - text: -a.b
    tree: (Unary '-' (Chain a [(Field b)]))
  - text: '!a(b)!'
    tree: (Unary '!' (Chain a [(Call [b]) (Bang)]))
  - text: ~a
    tree: (Unary '~' a)
  - text: --1
    tree: (Unary '-' -1)
  - text: '!!a'
    tree: (Unary '!' (Unary '!' a))
  - text: '!~a'
    tree: (Unary '!' (Unary '~' a))
  - text: -1.abs()
    tree: (Chain -1 [(Method abs [])])
  - text: a - -1
    tree: (Binary '-' a -1)
  - text: a -1
    tree: (Binary '-' a 1)
  - text: '- a'
    tree: (Unary '-' a)
  - text: "!\na"
    error:
    - 2:1-1 Expected expression
  - text: +a
    error:
    - 1:1-1 Expected expression
  - text: a!b
    error:
    - 1:3-1 Expected end-of-input
- fact: An exclamation mark is a postfix operator unless it starts != or !~.
  cases:
  - text: a!
    tree: (Chain a [(Bang)])
  - text: a!.b
    tree: (Chain a [(Bang) (Field b)])
  - text: a! == b
    tree: (Binary '==' (Chain a [(Bang)]) b)
  - text: a!=b
    tree: (Binary '!=' a b)
  - text: a!!=b
    tree: (Binary '!=' (Chain a [(Bang)]) b)
  - text: a!~b
    tree: (Binary '!~' a b)
  - text: a !
    tree: (Chain a [(Bang)])
  - text: a?.b!.c
    tree: (Chain a [(Field b optional) (Bang) (Field c)])
- fact: Field access, method calls, calls and indexing each have an optional-chaining form.
  cases:
  - text: a.b
    tree: (Chain a [(Field b)])
  - text: a?.b
    tree: (Chain a [(Field b optional)])
  - text: a.b(c)
    tree: (Chain a [(Method b [c])])
  - text: a?.b(c)
    tree: (Chain a [(Method b [c] optional)])
  - text: a.b?.(c)
    tree: (Chain a [(Method b [c] call_optional)])
  - text: a?.b?.(c)
    tree: (Chain a [(Method b [c] optional call_optional)])
  - text: a(b)
    tree: (Chain a [(Call [b])])
  - text: a?.(b)
    tree: (Chain a [(Call [b] optional)])
  - text: a[b]
    tree: (Chain a [(Index [b])])
  - text: a?.[b]
    tree: (Chain a [(Index [b] optional)])
  - text: a[b, c]
    tree: (Chain a [(Index [b c])])
  - text: a[]
    tree: (Chain a [(Index [])])
  - text: a.if
    tree: (Chain a [(Field if)])
  - text: a.b.c(d)[e]!
    tree: (Chain a [(Field b) (Method c [d]) (Index [e]) (Bang)])
  - text: a(b,)
    tree: (Chain a [(Call [b])])
  - text: a(,)
    error:
    - 1:3-1 Expected expression
  - text: a(b
    error:
    - 1:4-1 Expected `)` or `,`
  - text: a.
    error:
    - 1:3-1 Expected identifier
  - text: a.1
    error:
    - 1:3-1 Expected identifier
  - text: a?.1
    error:
    - 1:4-1 Expected identifier
  - text: (a?.b).c
    tree: (Chain (Tuple [(Chain a [(Field b optional)])]) [(Field c)])
- fact: Braces are an object if they are empty or start with a key and a colon, and otherwise a block.
  cases:
  - text: '{}'
    tree: (Object [])
  - text: '{ }'
    tree: (Object [])
  - text: '{ a: 1 }'
    tree: (Object [(Entry a 1)])
  - text: '{ a: 1, ''b'': 2, "c": 3, if: 4, }'
    tree: (Object [(Entry a 1) (Entry b 2) (Entry c 3) (Entry if 4)])
  - text: '{ a }'
    tree: (Block [a])
  - text: '{ a; b }'
    tree: (Block [a b])
  - text: '{ "a" }'
    tree: (Block ['a'])
  - text: "{ a\n: 1 }"
    error:
    - 2:1-1 Expected expression
  - text: '{ a: 1; }'
    error:
    - 1:7-1 Expected `,` or `}`
  - text: '{ a: 1, a: 2 }'
    error:
    - 1:9-1 Duplicate key
  - text: '{ a: 1, ''a'': 2, a: 3 }'
    error:
    - 1:9-3 Duplicate key
    - 1:17-1 Duplicate key
  - text: '{ "a#{b}": 1 }'
    error:
    - 1:7-1 Object keys do not support interpolation
  - text: '{ a: 1, "#{b}": 1 }'
    error:
    - 1:12-1 Object keys do not support interpolation
  - text: '{ "a#{b}" }'
    tree: (Block [(Template ['a' b])])
  - text: '{ ; }'
    error:
    - 1:3-1 Unexpected end of block. Expected statement or expression
  - text: '{ let a = 1 }'
    error:
    - 1:13-1 Missing return expression
  - text: '{ a: }'
    error:
    - 1:6-1 Expected expression
  - text: '{ a: 1 b: 2 }'
    error:
    - 1:8-1 Expected `,` or `}`
  - text: '{ 1: 2 }'
    error:
    - 1:4-1 Expected `}`
  - text: '{ a: .b }'
    error:
    - 1:6-2 Invalid anonymous field access
  - text: '{ a: 1, 2 }'
    error:
    - 1:9-1 Expected identifier
- fact: Parentheses around one expression are kept in the tree as a group, and other tuples are arrays.
  cases:
  - text: (a)
    tree: (Tuple [a])
  - text: (a,)
    tree: (Tuple [a])
  - text: ()
    tree: (Tuple [])
  - text: (a, b)
    tree: (Tuple [a b])
  - text: (.a)
    tree: (Tuple [(ShortLambda (Chain this [(Field a)]))])
  - text: (a
    error:
    - 1:3-1 Expected `)` or `,`
  - text: (a b)
    error:
    - 1:4-1 Expected `)` or `,`
  - text: (a, ...b)
    error:
    - 1:1-9 invalid variadic tuple
  - text: '[a, b,]'
    tree: (Array [a b])
  - text: '[]'
    tree: (Array [])
  - text: '[.a]'
    error:
    - 1:2-2 Invalid anonymous field access
  - text: '[a b]'
    error:
    - 1:4-1 Expected `,` or `]`
- fact: A lambda takes a single parameter or a parenthesized parameter list.
  cases:
  - text: x => x
    tree: (Lambda [(Parameter x)] x)
  - text: (x) => x
    tree: (Lambda [(Parameter x)] x)
  - text: () => 1
    tree: (Lambda [] 1)
  - text: (x, y) => x
    tree: (Lambda [(Parameter x) (Parameter y)] x)
  - text: (x, ...y) => x
    tree: (Lambda [(Parameter x)] (Parameter y) x)
  - text: (...y) => y
    tree: (Lambda [] (Parameter y) y)
  - text: x => y => z
    tree: (Lambda [(Parameter x)] (Lambda [(Parameter y)] z))
  - text: _ => 1
    tree: (Lambda [(Parameter _)] 1)
  - text: (_, _) => 1
    tree: (Lambda [(Parameter _) (Parameter _)] 1)
  - text: (x, x) => 1
    error:
    - 1:5-1 Duplicate lambda argument
  - text: (x, ...x) => 1
    error:
    - 1:8-1 Duplicate lambda argument
  - text: "x\n=> x"
    error:
    - 2:1-1 Expected expression
  - text: "(x)\n=> x"
    error:
    - 2:1-1 Expected expression
  - text: "x =>\nx"
    tree: (Lambda [(Parameter x)] x)
  - text: (1) => 1
    error:
    - 1:5-1 Expected end-of-input
  - text: ((x)) => 1
    error:
    - 1:7-1 Expected end-of-input
  - text: 1 + x => x
    error:
    - 1:7-1 Expected end-of-input
  - text: x => { x; y }
    tree: (Lambda [(Parameter x)] (Block [x y]))
  - text: x => {}
    tree: (Lambda [(Parameter x)] (Object []))
  - text: x => .a
    error:
    - 1:6-2 Invalid anonymous field access
  - text: if => 1
    error:
    - 1:4-1 Expected `(`
  - text: (if) => 1
    error:
    - 1:4-1 Expected `(`
  - text: x => x { y }
    tree: (Lambda [(Parameter x)] (Project x [(Entry y (Chain this [(Field y)]))]))
- fact: A short lambda spans the entire operator expression around its leading dot.
  cases:
  - text: f(.a)
    tree: (Chain f [(Call [(ShortLambda (Chain this [(Field a)]))])])
  - text: f(.a.b(c) == 1)
    tree: (Chain f [(Call [(ShortLambda (Binary '==' (Chain this [(Field a) (Method b [c])]) 1))])])
  - text: f(1 == .a)
    tree: (Chain f [(Call [(ShortLambda (Binary '==' 1 (Chain this [(Field a)])))])])
  - text: f(.a + .b)
    tree: (Chain f [(Call [(ShortLambda (Binary '+' (Chain this [(Field a)]) (Chain this [(Field b)])))])])
  - text: f(!.a)
    tree: (Chain f [(Call [(ShortLambda (Unary '!' (Chain this [(Field a)])))])])
  - text: f(-.a * 2)
    tree: (Chain f [(Call [(ShortLambda (Binary '*' (Unary '-' (Chain this [(Field a)])) 2))])])
  - text: f((.a) + 1)
    tree: (Chain f [(Call [(ShortLambda (Binary '+' (Tuple [(Chain this [(Field a)])]) 1))])])
  - text: f(!(.a))
    tree: (Chain f [(Call [(Unary '!' (Tuple [(ShortLambda (Chain this [(Field a)]))]))])])
  - text: f((.a))
    tree: (Chain f [(Call [(Tuple [(ShortLambda (Chain this [(Field a)]))])])])
  - text: f(.a && (.b || .c))
    tree: (Chain f [(Call [(ShortLambda (Logical '&&' [(Chain this [(Field a)]) (Tuple [(Logical '||'
      [(Chain this [(Field b)]) (Chain this [(Field c)])])])]))])])
  - text: f(.a!)
    tree: (Chain f [(Call [(ShortLambda (Chain this [(Field a) (Bang)]))])])
  - text: f(.(b))
    tree: (Chain f [(Call [(ShortLambda (Chain this [(Call [b])]))])])
  - text: f(.[0])
    tree: (Chain f [(Call [(ShortLambda (Chain this [(Index [0])]))])])
  - text: "f(.\na)"
    tree: (Chain f [(Call [(ShortLambda (Chain this [(Field a)]))])])
  - text: f(.a.map(.b))
    tree: (Chain f [(Call [(ShortLambda (Chain this [(Field a) (Method map [(ShortLambda (Chain this [(Field
      b)]))])]))])])
  - text: f(x => .a)
    error:
    - 1:8-2 Invalid anonymous field access
  - text: f(. )
    error:
    - 1:5-1 Expected `(`, `[`, or identifier
  - text: a[.b]
    tree: (Chain a [(Index [(ShortLambda (Chain this [(Field b)]))])])
  - text: (.a)
    tree: (Tuple [(ShortLambda (Chain this [(Field a)]))])
  - text: f(.a { b })
    tree: (Chain f [(Call [(ShortLambda (Project (Chain this [(Field a)]) [(Entry b (Chain this [(Field
      b)]))]))])])
  - text: f(.a == 1, .b)
    tree: (Chain f [(Call [(ShortLambda (Binary '==' (Chain this [(Field a)]) 1)) (ShortLambda (Chain
      this [(Field b)]))])])
- fact: A short lambda is allowed only as an argument, in parentheses or as a projection value.
  cases:
  - text: .a
    error:
    - 1:1-2 Invalid anonymous field access
  - text: "let x = .a\nx"
    error:
    - 1:9-2 Invalid anonymous field access
  - text: '[.a]'
    error:
    - 1:2-2 Invalid anonymous field access
  - text: '{ a: .b }'
    error:
    - 1:6-2 Invalid anonymous field access
  - text: if (.a) 1
    error:
    - 1:5-2 Invalid anonymous field access
  - text: if (a) .b
    error:
    - 1:8-2 Invalid anonymous field access
  - text: '"#{.a}"'
    error:
    - 1:4-2 Invalid anonymous field access
  - text: "a\n+ .b"
    error:
    - 2:1-1 Expected expression
  - text: at (.a) b
    error:
    - 1:5-2 Invalid anonymous field access
  - text: (.a) + 1
    error:
    - 1:1-8 Invalid anonymous field access
- fact: A projection has the lowest precedence and applies to the entire operator expression.
  cases:
  - text: a { b }
    tree: (Project a [(Entry b (Chain this [(Field b)]))])
  - text: a == b { c }
    tree: (Project (Binary '==' a b) [(Entry c (Chain this [(Field c)]))])
  - text: a.b { c, d }
    tree: (Project (Chain a [(Field b)]) [(Entry c (Chain this [(Field c)])) (Entry d (Chain this [(Field
      d)]))])
  - text: 'a { b: c, d: .e, f: x => x, g: (.h) }'
    tree: (Project a [(Entry b c) (Entry d (Chain this [(Field e)])) (Entry f (Lambda [(Parameter x)]
      x)) (Entry g (Tuple [(ShortLambda (Chain this [(Field h)]))]))])
  - text: a { b { c } }
    tree: (Project a [(Entry b (Project (Chain this [(Field b)]) [(Entry c (Chain this [(Field c)]))]))])
  - text: 'a { b: .c { d } }'
    tree: (Project a [(Entry b (Project (Chain this [(Field c)]) [(Entry d (Chain this [(Field d)]))]))])
  - text: a { b, }
    tree: (Project a [(Entry b (Chain this [(Field b)]))])
  - text: a { }
    error:
    - 1:5-1 Expected identifier
  - text: a { * }
    error:
    - 1:1-7 project expr not supported
  - text: a { b } { c }
    error:
    - 1:9-1 Expected end-of-input
  - text: a { b }.c
    error:
    - 1:8-1 Expected end-of-input
  - text: "a { b }\n.c"
    error:
    - 2:1-2 Invalid anonymous field access
  - text: a { if }
    error:
    - 1:5-2 Invalid identifier; `if` is a keyword
  - text: 'a { b: .c == 1 }'
    tree: (Project a [(Entry b (Binary '==' (Chain this [(Field c)]) 1))])
  - text: "a { b\n, c }"
    tree: (Project a [(Entry b (Chain this [(Field b)])) (Entry c (Chain this [(Field c)]))])
  - text: a { 'b' }
    error:
    - 1:5-1 Expected identifier
  - text: x => x { a }
    tree: (Lambda [(Parameter x)] (Project x [(Entry a (Chain this [(Field a)]))]))
  - text: if (a) b { c }
    tree: (If a (Project b [(Entry c (Chain this [(Field c)]))]))
  - text: a { b c }
    error:
    - 1:7-1 Expected `,` or `}`
  - text: "a { b\n{ c } }"
    error:
    - 2:1-1 Expected `,` or `}`
- fact: The else branch is optional, and else-if chains nest to the right.
  cases:
  - text: if (a) b
    tree: (If a b)
  - text: if (a) b else c
    tree: (If a b c)
  - text: "if (a) b\nelse c"
    tree: (If a b c)
  - text: "if (a)\nb\n\nelse\nc"
    tree: (If a b c)
  - text: if (a) b else if (c) d else e
    tree: (If a b (If c d e))
  - text: if (a) if (b) c else d
    tree: (If a (If b c d))
  - text: if a
    error:
    - 1:4-1 Expected `(`
  - text: if (a) { b } else { c }
    tree: (If a (Block [b]) (Block [c]))
  - text: if (a) b; else c
    error:
    - 1:11-4 Invalid identifier; `else` is a keyword
  - text: 1 + if (a) b
    error:
    - 1:5-2 Invalid identifier; `if` is a keyword
  - text: if (a) b.c + d
    tree: (If a (Binary '+' (Chain b [(Field c)]) d))
  - text: if ()
    error:
    - 1:5-1 Expected expression
- fact: An at expression takes a time and a body.
  cases:
  - text: at (a) b
    tree: (At a b)
  - text: at (a) { b; c }
    tree: (At a (Block [b c]))
  - text: "at (a)\nb"
    tree: (At a b)
  - text: at a
    error:
    - 1:4-1 Expected `(`
  - text: a.at(1)
    tree: (Chain a [(Method at [1])])
- fact: A let statement binds a name with an optional type and cannot be the last statement.
  cases:
  - text: "let a = 1\na"
    tree: (Let a 1) a
  - text: 'let a: Int = 1; a'
    tree: (Let a (TypeName Int) 1) a
  - text: 'let a: Array<Int>= 1; a'
    tree: (Let a (TypeApplication Array [(TypeName Int)]) 1) a
  - text: "let\na\n=\n1\na"
    tree: (Let a 1) a
  - text: let a = 1
    error:
    - 1:10-1 Missing return expression
  - text: '{ let a = 1; }'
    error:
    - 1:14-1 Missing return expression
  - text: "let if = 1\n2"
    error:
    - 1:5-2 Invalid identifier; `if` is a keyword
  - text: "let _ = 1\n2"
    error:
    - 1:5-1 Invalid identifier; `_` is a keyword
  - text: "let FQL = 1\n2"
    error:
    - 1:5-3 Invalid identifier; `FQL` is a keyword
  - text: "let 1 = 2\n3"
    error:
    - 1:5-1 Expected identifier
  - text: "let a\na"
    error:
    - 2:1-1 Expected `:` or `=`
  - text: 'let a: = 1'
    error:
    - 1:8-1 Expected type
  - text: let a = let b = 1
    error:
    - 1:9-3 Invalid identifier; `let` is a keyword
  - text: "let a = b => b\na"
    tree: (Let a (Lambda [(Parameter b)] b)) a
  - text: 'let f: (a: A, b: ...B) => { a: "x" | A & B, *: C? } = g; f'
    tree: (Let f (TypeFunction [(TypeParameter a (TypeName A))] (TypeParameter b (TypeName B)) (TypeObject
      [(TypeField a (TypeUnion ['x' (TypeIntersection [(TypeName A) (TypeName B)])]))] (TypeNullable (TypeName
      C)))) g) f
- fact: Keywords are valid field names but not variable names.
  cases:
  - text: else
    error:
    - 1:1-4 Invalid identifier; `else` is a keyword
  - text: join
    error:
    - 1:1-4 Invalid identifier; `join` is a keyword
  - text: of.x
    error:
    - 1:1-2 Invalid identifier; `of` is a keyword
  - text: a + let
    error:
    - 1:5-3 Invalid identifier; `let` is a keyword
  - text: a.null
    tree: (Chain a [(Field null)])
  - text: true.x
    tree: (Chain True [(Field x)])
  - text: nullish
    tree: nullish
  - text: case
    error:
    - 1:1-4 Invalid identifier; `case` is a keyword
  - text: a isa B
    tree: (Binary isa a B)
- fact: A placeholder must refer to an existing template value.
  cases:
  - text: "\00\0"
    tree: (Placeholder 0)
  - text: "f(\00\0, \01\0)"
    tree: (Chain f [(Call [(Placeholder 0) (Placeholder 1)])])
  - text: "\00\0.a"
    tree: (Chain (Placeholder 0) [(Field a)])
  - text: "\02\0"
    error:
    - 1:1-1 Expected expression
  - text: "\"#{\00\0}\""
    tree: (Template [(Placeholder 0)])
  - text: "\0"
    error:
    - 1:1-1 Expected expression
  - text: "let \00\0 = 1"
    error:
    - 1:5-1 Expected identifier
- fact: A match expression is rejected, whatever its cases are.
  cases:
  - text: match a { case 1 => 2 }
    error:
    - 1:1-23 match expr not supported
  - text: "match a.b { case { x, y: 1, 'z': _ } => x; case [a, ...b] => a\ncase (x: Int, -1) => x\n case\
      \ n @ [_] => n\n case (_: String | Int) => 1 }"
    error:
    - 1:1-135 match expr not supported
  - text: match a { }
    error:
    - 1:1-11 match expr not supported
  - text: match a { 1 }
    error:
    - 1:1-13 match expr not supported
  - text: match a { case 1 => "}#{ {} }" }
    error:
    - 1:1-32 match expr not supported
  - text: match a { case { x } => 1
    error:
    - 1:26-1 Expected `}`
- fact: All recoverable errors are reported in source order.
  cases:
  - text: "{ a: 1, a: .b }\n(x, x) => [.c]"
    error:
    - 1:9-1 Duplicate key
    - 1:12-2 Invalid anonymous field access
    - 2:5-1 Duplicate lambda argument
    - 2:12-2 Invalid anonymous field access
  - text: (x, x) => +
    error:
    - 1:11-1 Expected expression
