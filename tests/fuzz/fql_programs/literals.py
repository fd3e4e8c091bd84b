"""Seed data and literal values for the program generator.

`SETUP` populates each new database. `LITERALS` lists typical and edge-case expressions by type.
They form the leaves of the generated programs.
"""

SETUP = (
    """Collection.create({ name: "A", history_days: 1, document_ttls: true,
      indexes: {
        byN: { terms: [{ field: "n" }], values: [{ field: "s", order: "desc" }, { field: "ts" }] },
        sorted: { values: [{ field: "n" }, { field: "s" }] },
        byAny: { terms: [{ field: "list", mva: true }] } } })
    Collection.create({ name: "B", alias: "Bees" })
    Collection.create({ name: "C", fields: { n: { signature: "Number | Null" },
        s: { signature: "String", default: "'x'" }, more: { signature: "Any" } },
      computed_fields: { twice: { body: "d => d.n * 2" }, all: { body: "d => A.byN(d.n)" } },
      indexes: { byTwice: { terms: [{ field: "twice" }] } },
      constraints: [{ unique: ["n"] }, { check: { name: "small", body: "d => d.n < 9" } }] })
    Collection.create({ name: "Gone" })
    Function.create({ name: "same", body: "x => x" })
    Function.create({ name: "joined", body: "(a, ...more) => [a, more]", role: "server" })
    Role.create({ name: "some", membership: { resource: "B" }, privileges: [
      { resource: "A", actions: { read: "d => d.n != 2", write: true, create: true } },
      { resource: "B", actions: { read: true } },
      { resource: "same", actions: { call: true } }] })""",
    """A.create({ id: 1, n: 1, s: "a", list: [1, "b", null], deep: { a: [{ b: 1 }] }, other: B(1) })
    A.create({ id: 2, n: 2.5, s: "\\u00e9", list: [], at: Time.now(), day: Date.today() })
    A.create({ id: 3, n: null, s: "z", ttl: Time.now().add(1, "day") })
    A.createData({ id: "x", ts: [1] })
    A.create({ id: 9 })
    Set.sequence(20, 40).forEach(n => A.create({ id: n, n: n % 3, s: "s" + n }))
    C.create({ id: 1, n: 1 })
    C.create({ id: 2, n: 2.5, more: [A(1), { d: Date.today() }] })
    B.create({ id: 1, a: A(1), gone: Gone.create({ id: 1 }) })
    Credential.create({ document: B(1), password: "p" })""",
    "Gone.definition.delete(); A(9)!.delete()",
)

_INTS = ("0", "1", "2", "3", "-1", "10", "2147483647", "-2147483648", "16001", "2.0")
LITERALS: dict[str, tuple[str, ...]] = {
    "Null": ("null", "A(404)", "A(9)", "[].first()", "Collection.byName('None')"),
    "Boolean": ("true", "false"),
    "Int": _INTS,
    "Number": (
        *(*_INTS, "-0.0", "0.5", "-2.5", "1e308", "5e-324", "1e19", "2147483648"),
        *("Math.NaN", "-Math.Infinity", "Math.Infinity", "'7'.parseLong()", "0.1"),
        *("9223372036854775807", "-9223372036854775808"),
    ),
    "String": (
        *("''", "'a'", "'A b c'", "'n'", "'1'", "'-5'", "'@int'", "'1e999'", "'#{'", "'\"'"),
        *(
            "'\\0'",
            "'\\u{1f600}é'",
            "'ß'",
            "'İ'",
            "'\\u0301'",
            "'a\\nb\\r\\n'",
            "'\\uffff'",
            "'aaaa'",
        ),
    ),
    "Bytes": ("Bytes('')", "Bytes('YWJj')", "Bytes('/w==')"),
    "Time": (
        *(
            "Time.now()",
            "Time.epoch(0, 'seconds')",
            "A(1)!.ts",
            "Time('2262-04-11T23:47:16.854775808Z')",
        ),
        *("Time('-999999999-01-01T00:00:00Z')", "Time('+999999999-12-31T23:59:59.999999999Z')"),
        *("Time('0000-02-29T24:00:00Z')", "Time.now().subtract(1, 'second')"),
    ),
    "TransactionTime": ("TransactionTime()",),
    "Date": (
        *("Date.today()", "Date('2024-02-29')", "Date('-999999999-01-01')"),
        *("Date('+999999999-12-31')", "Date('0000-01-01')"),
    ),
    "ID": ("newId()", "ID(1)", "ID('9223372036854775807')", "ID(-1)", "ID(0)", "A(1).id"),
    "Array": (
        *("[]", "[1, 2, 3]", "['b', 'a', 'b']", "[[], [null]]", "[[1, 'x'], ['y', 2]]", "[2.5, 1]"),
        *("[1, 2.0, Math.NaN, null, 'x', true]", "Array.sequence(0, 20)", "[['a', 1], ['b', 2]]"),
        *(
            "[{ a: 1 }, { a: null }, {}]",
            "Array.sequence(0, 500).fold([], (a, _) => [a])",
            "A.all().toArray()",
            "[A(1), A.all(), Math, newId()]",
        ),
    ),
    "Set": (
        *("A.all()", "B.all()", "A.byN(1)", "A.sorted()", "A.sorted({ from: 1, to: [2, 'x'] })"),
        *(
            "Set.sequence(0, 40)",
            "[].toSet()",
            "[3, 1, 2].toSet()",
            "Set.single(A(1))",
            "Key.all()",
        ),
        *("A.all({ from: A(2) })", "A.byAny('b')", "A.where(.n == 1)", "Collection.all()"),
        *("A.all().order(desc(.n), .s)", "A.all().pageSize(1)", "Set.single(1)", "Role.all()"),
        *(
            "C.all()",
            "C.byTwice(2)",
            "C(1)!.all",
            "Token.all()",
            "Credential.all()",
            "Function.all()",
            "Database.all()",
            "A.all().map(.n)",
        ),
    ),
    "SetCursor": ("A.all().paginate(1).after", "Set.sequence(0, 40).paginate(2).after"),
    "EventSource": (
        *("A.all().eventSource()", "A.all().eventsOn(.n, .deep.a)", "A.byN(1).toStream()"),
        *("Set.single(A(1)).eventSource()", "A.where(.n == 1).map(.s).eventSource()"),
    ),
    "Struct": (
        *(
            "{}",
            "{ a: 1 }",
            "{ a: { b: [1] }, 'c d': null }",
            "{ id: newId(), n: 2 }",
            "{ '@int': '1' }",
        ),
        *(
            "{ n: null, s: A(1) }",
            "{ n: 1, s: 'x' }",
            "Array.sequence(0, 99).fold({}, (a, _) => ({ a: a }))",
            "{ name: 'C' }",
        ),
        *("{ n: TransactionTime(), list: [[1], {}] }", "{ document: B(1), password: 'x' }"),
        *(
            "{ list: [1, 'b', A(1)], deep: { a: [{ b: 2 }] } }",
            "{ id: 50, ttl: Time.now().add(1, 'day') }",
        ),
    ),
    "Doc": (
        *(
            "A(1)",
            "A(2)",
            "A(3)",
            "B(1)",
            "A(404)",
            "C(1)",
            "C(2)!",
            "B(1)!.gone",
            "A.byId('1')",
            "A(1)!.other",
        ),
        *(
            "Collection.byName('A')",
            "A.definition",
            "Function.byName('same')",
            "Role.byName('some')",
        ),
        *("Credential.byDocument(B(1))", "same.definition", "Key(404)", "Database.byName('none')"),
        *(
            "A.create({ n: 1 })",
            "Key.create({ role: 'admin' })",
            "Token.create({ document: B(1) })",
        ),
    ),
    "Function": ("same", "joined", "x => x", "log", "'a'.concat", "A.byId", "[1].map", "A.create"),
    "Collection": ("A", "B", "C", "Bees", "Collection('A')"),
    "Module": ("Math", "Time", "Collection", "Key", "FQL", "FQL.Schema", "Collection.Deleted"),
}

LITERALS_BY_PARAMETER: dict[str, tuple[str, ...]] = {
    "encoded": ("''", "'YWJj'", "'YWI='", "'='"),
    "range": (
        "{ from: 1 }",
        "{ to: [1, 'a'] }",
        "{ from: A(1), to: A(30) }",
        "{ from: null, to: [] }",
    ),
    "entries": ("[['a', 1], ['b', null]]", "[['', []]]", "Object.entries({ a: 1 })"),
    "unit": (
        "'day'",
        "'days'",
        "'hours'",
        "'minute'",
        "'seconds'",
        "'milliseconds'",
        "'nanoseconds'",
    ),
    "regex": (
        "'a'",
        "'[a-c]+'",
        "'(a)|(b*)'",
        "''",
        "'\\\\b'",
        "'.'",
        "'(?i)A'",
        "'\\\\p{L}'",
        "'$'",
    ),
    "path": ("['a']", "['a', 'b']", "[]", "['a', 'b', 'c']"),
    "time": ("'2024-02-29T23:59:59.999999999+18:00'", "'1970-01-01T00:00:00Z'", "'x'"),
    "date": ("'2024-02-29'", "'+999999999-12-31'", "'2023-02-29'"),
    "numbers": ("[1, 2.5]", "[]", "[9223372036854775807, 1]", "[Math.NaN]", "Set.sequence(0, 3)"),
    "radix": ("2", "16", "36", "37", "-1"),
    "format": ("'NFC'", "'NFKD'", "'x'"),
    "precision": ("0", "2", "-2", "2147483647", "-2147483648", "400"),
    "secret": ("'p'", "'x'"),
    "ident": ("'A'", "'same'", "'none'"),
    "collection": ("'A'", "'Bees'", "'Role'", "'none'"),
    "function": ("'same'", "'none'"),
    "name": ("'A'", "'same'", "'some'", "'none'"),
    "cursor": ("A.all().paginate(1).after", "Set.sequence(0, 40).map(x => x).paginate(2).after"),
}
"""Plausible arguments for built-in parameters, by parameter name."""
