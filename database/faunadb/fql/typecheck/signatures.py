"""Which type has what is built in? The standard library in the notation of the type language.

Each line is a member: `name: type`; a name with several lines has several signatures; `()` is a
call of the value itself, `[]` an index. `A` and `B` stand for any type; for a value `Array<T>`
or `Set<T>` the `A` is its `T`. Numbers are one static type, whatever holds them.

Trap: these are promises to readers and editors (`/environment/1`); what runs is in `functions`.
"""

from collections.abc import Mapping
from functools import cache

from faunadb.model.schema import CollectionDefinition

Members = Mapping[str, tuple[str, ...]]


_INSTANCES = {
    "String": """
        length: Number
        []: (index: Number) => String
        at: (index: Number) => String
        concat: (other: String) => String
        endsWith: (suffix: String) => Boolean
        startsWith: (prefix: String) => Boolean
        includes: (pattern: String) => Boolean
        includesRegex: (regex: String) => Boolean
        indexOf: (pattern: String) => Number | Null
        indexOf: (pattern: String, start: Number) => Number | Null
        indexOfRegex: (regex: String) => Number | Null
        indexOfRegex: (regex: String, start: Number) => Number | Null
        insert: (index: Number, other: String) => String
        lastIndexOf: (pattern: String) => Number | Null
        lastIndexOf: (pattern: String, end: Number) => Number | Null
        matches: (regex: String) => Array<String>
        matchIndexes: (regex: String) => Array<[Number, String]>
        replace: (pattern: String, replacement: String) => String
        replace: (pattern: String, replacement: String, amount: Number) => String
        replaceAll: (pattern: String, replacement: String) => String
        replaceRegex: (regex: String, replacement: String) => String
        replaceRegex: (regex: String, replacement: String, amount: Number) => String
        replaceAllRegex: (pattern: String, replacement: String) => String
        slice: (start: Number) => String
        slice: (start: Number, end: Number) => String
        split: (separator: String) => Array<String>
        splitRegex: (regex: String) => Array<String>
        splitAt: (index: Number) => [String, String]
        toLowerCase: () => String
        toUpperCase: () => String
        casefold: () => String
        casefold: (format: String) => String
        parseInt: () => Number | Null
        parseInt: (radix: Number) => Number | Null
        parseLong: () => Number | Null
        parseLong: (radix: Number) => Number | Null
        parseDouble: () => Number | Null
        parseNumber: () => Number | Null
        toString: () => String
    """,
    "Number": """
        toString: () => String
    """,
    "Boolean": """
        toString: () => String
    """,
    "Bytes": """
        toBase64: () => String
        toString: () => String
    """,
    "Time": """
        year: Number
        month: Number
        dayOfMonth: Number
        dayOfWeek: Number
        dayOfYear: Number
        hour: Number
        minute: Number
        second: Number
        toMicros: () => Number
        toMillis: () => Number
        toSeconds: () => Number
        add: (amount: Number, unit: String) => Time
        subtract: (amount: Number, unit: String) => Time
        difference: (start: Time, unit: String) => Number
        toString: () => String
    """,
    "TransactionTime": """
        toString: () => String
    """,
    "Date": """
        year: Number
        month: Number
        dayOfMonth: Number
        dayOfWeek: Number
        dayOfYear: Number
        add: (amount: Number, unit: String) => Date
        subtract: (amount: Number, unit: String) => Date
        difference: (start: Date) => Number
        toString: () => String
    """,
    "UUID": """
        toString: () => String
    """,
    "ID": """
        toString: () => String
    """,
    "Array": """
        length: Number
        []: (index: Number) => A
        at: (index: Number) => A
        aggregate: (seed: A, combiner: (A, A) => A) => A
        any: (predicate: (A => Boolean | Null)) => Boolean
        every: (predicate: (A => Boolean | Null)) => Boolean
        append: (element: B) => Array<A | B>
        prepend: (element: B) => Array<A | B>
        concat: (other: Array<B>) => Array<A | B>
        distinct: () => Array<A>
        drop: (amount: Number) => Array<A>
        take: (limit: Number) => Array<A>
        entries: () => Array<[Number, A]>
        filter: (predicate: (A => Boolean | Null)) => Array<A>
        where: (predicate: (A => Boolean | Null)) => Array<A>
        first: () => A | Null
        last: () => A | Null
        firstWhere: (predicate: (A => Boolean | Null)) => A | Null
        lastWhere: (predicate: (A => Boolean | Null)) => A | Null
        flatten: () => Array<Any>
        flatMap: (mapper: (A => Array<B>)) => Array<B>
        fold: (seed: B, reducer: (B, A) => B) => B
        foldRight: (seed: B, reducer: (B, A) => B) => B
        forEach: (callback: (A => Any)) => Null
        indexOf: (element: A) => Number | Null
        indexOf: (element: A, start: Number) => Number | Null
        indexWhere: (predicate: (A => Boolean | Null)) => Number | Null
        indexWhere: (predicate: A => Boolean | Null, start: Number) => Number | Null
        includes: (element: A) => Boolean
        isEmpty: () => Boolean
        nonEmpty: () => Boolean
        lastIndexOf: (element: A) => Number | Null
        lastIndexOf: (element: A, end: Number) => Number | Null
        lastIndexWhere: (predicate: (A => Boolean | Null)) => Number | Null
        lastIndexWhere: (predicate: A => Boolean | Null, end: Number) => Number | Null
        map: (mapper: (A => B)) => Array<B>
        order: (ordering: ...Any) => Array<A>
        reduce: (reducer: (A, A) => A) => A | Null
        reduceRight: (reducer: (A, A) => A) => A | Null
        reverse: () => Array<A>
        slice: (from: Number) => Array<A>
        slice: (from: Number, until: Number) => Array<A>
        toSet: () => Set<A>
        toString: () => String
    """,
    "Set": """
        aggregate: (seed: A, combiner: (A, A) => A) => A
        where: (predicate: (A => Boolean | Null)) => Set<A>
        distinct: () => Set<A>
        drop: (amount: Number) => Set<A>
        take: (limit: Number) => Set<A>
        firstWhere: (predicate: (A => Boolean | Null)) => A | Null
        lastWhere: (predicate: (A => Boolean | Null)) => A | Null
        flatMap: (mapper: (A => Set<B>)) => Set<B>
        map: (mapper: (A => B)) => Set<B>
        order: (ordering: ...Any) => Set<A>
        reverse: () => Set<A>
        paginate: () => { data: Array<A>, after: String | Null }
        paginate: (size: Number) => { data: Array<A>, after: String | Null }
        pageSize: (size: Number) => Set<A>
        any: (predicate: (A => Boolean | Null)) => Boolean
        every: (predicate: (A => Boolean | Null)) => Boolean
        first: () => A | Null
        last: () => A | Null
        isEmpty: () => Boolean
        nonEmpty: () => Boolean
        includes: (element: A) => Boolean
        toArray: () => Array<A>
        toSet: () => Set<A>
        concat: (other: Set<B>) => Set<A | B>
        fold: (seed: B, reducer: (B, A) => B) => B
        foldRight: (seed: B, reducer: (B, A) => B) => B
        reduce: (reducer: (A, A) => A) => A | Null
        reduceRight: (reducer: (A, A) => A) => A | Null
        forEach: (callback: (A => Any)) => Null
        count: () => Number
        eventSource: () => EventSource<A>
        toStream: () => EventSource<A>
        eventsOn: (fields: ...(A => Any)) => EventSource<A>
        changesOn: (fields: ...(A => Any)) => EventSource<A>
        toString: () => String
    """,
    "EventSource": """
        where: (predicate: (A => Boolean | Null)) => EventSource<A>
        map: (mapper: (A => B)) => EventSource<B>
        toString: () => String
    """,
    "Null": """
        toString: () => String
    """,
    "SetCursor": """
        toString: () => String
    """,
}
_MODULES = {
    "Array": """
        sequence: (from: Number, until: Number) => Array<Number>
    """,
    "Set": """
        single: (element: A) => Set<A>
        sequence: (from: Number, until: Number) => Set<Number>
        paginate: (cursor: String | SetCursor) => { data: Array<Any>, after: String | Null }
        paginate: (cursor: String | SetCursor, size: Number) => { data: Array<Any>, after: String | Null }
    """,  # noqa: E501
    "Object": """
        keys: (object: { *: Any }) => Array<String>
        values: (object: { *: Any }) => Array<A>
        entries: (object: { *: Any }) => Array<[String, A]>
        fromEntries: (entries: Array<[String, A]>) => { *: A }
        assign: (destination: { *: Any }, source: { *: Any }) => { *: Any }
        select: (object: { *: Any }, path: Array<String>) => Any
        hasPath: (object: { *: Any }, path: Array<String>) => Boolean
        toString: (object: Any) => String
    """,
    "ID": """
        (): (id: String) => ID
        (): (id: Number) => ID
    """,
    "Bytes": """
        (): (encoded: String) => Bytes
        fromBase64: (encoded: String) => Bytes
    """,
    "Time": """
        (): (time: String) => Time
        fromString: (time: String) => Time
        now: () => Time
        epoch: (offset: Number, unit: String) => Time
    """,
    "TransactionTime": """
        (): () => TransactionTime
    """,
    "Date": """
        (): (date: String) => Date
        fromString: (date: String) => Date
        today: () => Date
    """,
    "Math": """
        E: Number
        PI: Number
        NaN: Number
        Infinity: Number
        abs: (x: Number) => Number
        acos: (x: Number) => Number
        asin: (x: Number) => Number
        atan: (x: Number) => Number
        cos: (x: Number) => Number
        cosh: (x: Number) => Number
        exp: (x: Number) => Number
        sin: (x: Number) => Number
        sinh: (x: Number) => Number
        tan: (x: Number) => Number
        tanh: (x: Number) => Number
        degrees: (x: Number) => Number
        radians: (x: Number) => Number
        ceil: (x: Number) => Number
        floor: (x: Number) => Number
        hypot: (x: Number, y: Number) => Number
        log: (x: Number) => Number
        log10: (x: Number) => Number
        max: (x: Number, y: Number) => Number
        min: (x: Number, y: Number) => Number
        mean: (numbers: Array<Number>) => Number
        mean: (numbers: Set<Number>) => Number
        pow: (x: Number, power: Number) => Number
        round: (x: Number, precision: Number) => Number
        sign: (x: Number) => Number
        sqrt: (x: Number) => Number
        sum: (numbers: Array<Number>) => Number
        sum: (numbers: Set<Number>) => Number
        trunc: (x: Number, precision: Number) => Number
    """,
    "Query": """
        identity: () => { *: Any } | Null
        token: () => Any
        isEnvTypechecked: () => Boolean
        isEnvProtected: () => Boolean
    """,
}
_GLOBALS = """
    abort: (return: Any) => Never
    dbg: (value: A) => A
    log: (args: ...Any) => Null
    newId: () => ID
    asc: (accessor: (A => Any)) => { asc: A => Any }
    desc: (accessor: (A => Any)) => { desc: A => Any }
"""
_DOCUMENTS = """
    {name}: {kind}
    coll: {coll}Collection
    ts: Time
    exists: () => true
    update: (data: {{ *: Any }}) => {doc}
    replace: (data: {{ *: Any }}) => {doc}
    delete: () => Null{doc}
"""
_USER_DOCUMENTS = """
    ttl: Time | Null
    data: {{ *: Any }}
    updateData: (data: {{ *: Any }}) => {doc}
    replaceData: (data: {{ *: Any }}) => {doc}
"""
_COLLECTIONS = """
    all: () => Set<{doc}>
    all: (range: {{ *: Any }}) => Set<{doc}>
    where: (pred: ({doc} => Boolean | Null)) => Set<{doc}>
    firstWhere: (pred: ({doc} => Boolean | Null)) => {doc} | Null
    create: (data: {{ *: Any }}) => {doc}
    toString: () => String
"""
_BY_ID = """
    (): (id: ID) => Ref<{doc}>
    byId: (id: ID) => Ref<{doc}>
"""
_BY_NAME = """
    byName: (name: String) => NamedRef<{doc}>
"""
_USER_COLLECTIONS = """
    createData: (data: {{ *: Any }}) => {doc}
    definition: CollectionDef
"""
_MORE = {
    "Collection": "(): (collection: String) => Any",
    "Function": "(): (function: String) => Any",
    "Token": "byDocument: (document: Any) => Set<Token>",
    "Credential": "byDocument: (document: Any) => Ref<Credential>",
}
_MORE_OF_DOCUMENTS = {
    "Key": """
        role: String
        database: String | Null
        secret: String | Null
        ttl: Time | Null
        data: {{ *: Any }} | Null
    """,
    "Token": """
        document: Any
        secret: String | Null
        ttl: Time | Null
        data: {{ *: Any }} | Null
    """,
    "Credential": """
        verify: (secret: String) => Boolean
        login: (secret: String) => Token
        login: (secret: String, ttl: Time) => Token
    """,
}
DEFINITION_TYPES = {
    "Collection": "CollectionDef",
    "Function": "FunctionDef",
    "Role": "Role",
    "Database": "Database",
    "AccessProvider": "AccessProvider",
}
"""The type of the documents of each collection of definitions."""

SECRET_TYPES = ("Key", "Token", "Credential")
INSTANCES = tuple(_INSTANCES)
MODULES = (
    *_MODULES, "String", "Number", "Int", "Long", "Double", "Float", "Boolean", "Null", "UUID",
    "SetCursor", "EventSource", "Set", "Struct", "Doc", "FQL",
)  # fmt: skip
COMPARISONS = ("==", "!=", "<", "<=", ">", ">=")
ARITHMETIC = ("-", "*", "/", "%", "**", "&", "|", "^")


def members(text: str, **names: str) -> Members:
    """Read lines of `name: type`."""
    found: dict[str, list[str]] = {}
    for line in text.format(**names).splitlines() if names else text.splitlines():
        name, _, written = line.strip().partition(": ")
        if name:
            found.setdefault(name, []).append(written)
    return {name: tuple(signatures) for name, signatures in found.items()}


@cache
def instance_members(name: str) -> Members | None:
    """Return the members of a value of a built-in type, None for other types."""
    text = _INSTANCES.get(name)
    return None if text is None else members(text)


@cache
def global_members() -> Members:
    return members(_GLOBALS)


@cache
def module_members(name: str) -> Members | None:
    """Return the members of a module or a collection of the server, None for other names."""
    if name in _MODULES:
        return members(_MODULES[name])
    if name in DEFINITION_TYPES:
        return members(_COLLECTIONS + _BY_NAME + _MORE.get(name, ""), doc=DEFINITION_TYPES[name])
    if name in SECRET_TYPES:
        return members(_COLLECTIONS + _BY_ID + _MORE.get(name, ""), doc=name)
    return {} if name in MODULES else None


@cache
def collection_members(name: str) -> Members:
    """Return the members that every collection of users has; its indexes come beside."""
    return members(_COLLECTIONS + _BY_ID + _USER_COLLECTIONS, doc=name)


def index_members(name: str, coll: CollectionDefinition) -> Members:
    """Return what a collection has for each of its indexes, under one of its names."""
    found: dict[str, tuple[str, ...]] = {}
    for index in coll.indexes:
        terms = [f"term{number}: Any" for number in range(1, len(index.terms) + 1)]
        ways = (terms, [*terms, "range: { *: Any }"])
        found[index.name] = tuple(f"({', '.join(way)}) => Set<{name}>" for way in ways)
    found.pop("", None)
    return found


@cache
def document_members(coll: str) -> Members:
    """Return what every document of a collection has beside its own fields."""
    if coll in DEFINITION_TYPES:
        return members(
            _DOCUMENTS, doc=DEFINITION_TYPES[coll], coll=coll, name="name", kind="String"
        )
    more = _MORE_OF_DOCUMENTS.get(coll, _USER_DOCUMENTS)
    return members(_DOCUMENTS + more, doc=coll, coll=coll, name="id", kind="ID")
