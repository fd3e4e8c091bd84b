# Language behaviour that is easy to implement incorrectly.
setup:
  - "Collection.create({ name: \"P\", computed_fields: { all: { body: \"d => P.all()\" }, next: { body: \"d => P.byId(d.n + 1)\" } } })"
  - "Array.sequence(1, 4).forEach(i => P.create({ id: i, n: i }))"
cases:
  # A projection has the lowest precedence. A short lambda spans the entire operator expression.
  - {query: "{ a: 1 } == { a: 1 } { x }", is: true}
  - {query: "P.where(.n + 1 == 3 && .n != 5).map(.n).toArray()", is: [2]}
  - {query: "[1, 2]\n  .map(x => x)\n  .length", is: 2}
  - {query: "let x = 1\n[x].length", is: 1}
  - {query: "{ 1; 2 }", is: 2}
  # A cursor serializes its closures with all captured values.
  - {query: "let n = 2\nlet d = P(1)!\nlet s = { a: [n] }\nlet p = P.all().map(x => [x.n + n, d.n, s.a[0], d.exists()]).paginate(1)\nSet.paginate(p.after!, 1).data", is: [[4, 1, 2, true]]}
  - {query: "let t = Time(\"2020-01-01T00:00:00Z\")\nlet c = P\nlet m = Math\nlet p = P.all().map(x => [t.year, c(1)!.n, m.abs(-1), desc(.n) isa Struct]).paginate(1)\nSet.paginate(p.after!, 1).data", is: [[2020, 1, 1, true]]}
  - {query: "let f = Math.abs\nlet g = \"abc\".at\nlet p = [-1, -2].toSet().map(x => [f(x), g(1)]).paginate(1)\nSet.paginate(p.after!).data", is: [[2, b]]}
  - {query: "let q = \"1\".parseLong()\nlet p = [1, 2].toSet().map(x => q).paginate(1)\nSet.paginate(p.after!).data", tagged: [{"@long": "1"}]}
  - {query: "let inner = P.where(.n > 1)\nlet p = P.all().map(x => inner.count()).paginate(1)\nSet.paginate(p.after!, 1).data", is: [2]}
  - {query: "let p = P.all().map(.n).paginate(1)\nlet q = [p.after, p.after].toSet().map(c => Set.paginate(c!).data[0]).paginate(1)\nSet.paginate(q.after!).data", is: [2]}
  # Documents and sets nested in other values
  - {query: "P(1)! { next }.next!.n", fails: invalid_query}
  - {query: "P(1)!.all.count()", is: 3}
  - {query: "{ s: { s: { s: [P.all().map(x => x.n)] } } }", is: {s: {s: {s: [{data: [1, 2, 3]}]}}}}
  # Number formatting and integer division follow Java.
  - {query: "1e10", tagged: {"@double": "1.0E10"}}
  - {query: "2.0.toString()", is: "2"}
  - {query: "-7 / 2 * 2 + -7 % 2", is: -7}
  - {query: "100.0.toString() + 0.001.toString() + 0.0001.toString()", is: "1000.0011.0E-4"}
  # Writes in the functions passed to set methods
  - {query: "P.all().map(x => x.update({ n: 0 })).toArray()", fails: invalid_effect}
  - {query: "P.all().flatMap(x => { x.delete(); P.all() }).count()", fails: invalid_effect}
  - {query: "P.all().order(x => x.delete()).first()", fails: invalid_effect}
  - {query: "P.all().firstWhere(x => x.delete() == null)", fails: invalid_effect}
  - {query: "P.all().forEach(x => x.update({ n: x.n * 2 }))\nP.all().map(.n).toArray()", is: [2, 4, 6]}
  - {query: "P.all().fold(0, (a, x) => a + x.update({ n: 5 }).n)", is: 15}
  - {query: "P.all().every(x => x.delete() == null)\nP.all().count()", is: 0}
  # Sets nested more than ten levels deep are returned as tokens.
  - {query: "let deep = Array.sequence(0, 12).fold(Set.single(1), (s, i) => Set.single(s))\nObject.toString(deep)", is: "[set]"}
