"""Neither a further index nor another way to write a query makes it much more expensive."""

import re
from collections import Counter
from collections.abc import Sequence
from random import Random

import pytest

from faunadb.fql.executor import hints
from faunadb.fql.lookups import reading
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.store.catalog import definitions
from support.effort import IS_SMALL, seeds
from support.fql.engine_store import EngineStore
from support.fql.work import Work, measure

ME, USER = "Query.identity()!", "@doc/U/1"
KEYS_CONSTANT = 30
TESTS = [f"d.org == {ME}.org!", f"{ME}.teams.includes(d.team)", f"d.tags.includes({ME})"]
ROLE_INDEXES = ["terms [.org]", "terms [.team]", "terms [mva(.tags)]"]
# Each index has the arguments of its calls.
INDEXES = {
    "terms [.post]": ["'p7'"],
    "terms [.kind]": ["'k0'", "'k2'"],
    "terms [.post]; values [desc(.x)]": ["'p7'", "'p7', { from: 90 }"],
    "terms [.kind]; values [.x]": ["'k0'", "'k0', { from: 140 }"],
    "terms [.kind, .post]": ["'k0', 'p7'"],
    "terms [.post, .org]": ["'p7', 'o0'", "'p7', 'o1'"],
    "terms [.org, .kind]": ["'o0', 'k2'"],
    "terms [.team]; values [.x]": ["'t1'", "'t9'"],
    "values [.x]": ["", "{ from: 140 }"],
    "text [.post]": ["'p7'"],
}
CONDITIONS = [  # The last one cannot be an operand of `&&`.
    ".post == 'p7'", ".kind == 'k0'", ".kind == 'k2'", ".x > 140", ".x == 31", ".team == 't1'",
    ".team == 't9'", ".post == 'p7' || .kind == 'k2'",
]  # fmt: skip
# The queries of a group have the same result. S is a set, and P and Q are conditions.
EQUIVALENTS = [
    ["S.max(.n)", "S.map(.n).max()", "S.order(desc(.n)).first()?.n", "S.order(.n).last()?.n",
     "S.map(.n).order().last()"],
    ["S.min(.x)", "S.map(.x).min()", "S.order(.x).first()?.x", "S.map(.x).order().first()"],
    ["S.max(.x)", "S.where(.x >= 0).order(desc(.x)).first()?.x", "S.where(.x >= 0).max(.x)"],
    ["S.any(P)", "S.where(P).nonEmpty()", "S.firstWhere(P) != null"],
    ["S.lastWhere(P)?.n", "S.where(P).last()?.n", "S.reverse().firstWhere(P)?.n"],
    ["S.where(P).order(.n).first()?.n", "S.order(.n).where(P).first()?.n",
     "S.order(.n).firstWhere(P)?.n"],
    ["S.where(P).order(.n).take(3).map(.n).toArray()",
     "S.order(.n).where(P).take(3).map(.n).toArray()"],
    ["S.where(P && Q).count()", "S.where(Q).where(P).count()"],
    ["C.where(.kind == 'k0' && P).sum(.z)", "C.i0('k0').where(P).sum(.z)"],
    ["S.where(.post == 'p7').count()", "S.where(d => !(d.post != 'p7')).count()",
     "S.where(d => ['p7'].includes(d['post'])).count()"],
]  # fmt: skip


@pytest.fixture(autouse=True)
def _small_collections(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(reading, "FIRST_ENTRIES", 4)
    monkeypatch.setattr(hints, "LARGE_SCAN_DOCUMENTS", 50)
    monkeypatch.setattr(definitions, "SYNC_BUILD_DOCUMENTS_MAX", 1000)


class Application:
    """A collection of which a user can read a large part, by one role for each predicate."""

    def __init__(self, rng: Random, predicates: Sequence[str], indexes: Sequence[str]) -> None:
        self.rng, self.store, self.indexes = rng, EngineStore(typechecked=False), list[str]()
        self.roles = [
            f"role r{n} {{ membership U; privileges C {{ read {{ predicate (d => {one}) }} }} }}"
            for n, one in enumerate(predicates)
        ]
        self.add(indexes)
        rows = [
            {"id": n, "n": n * 7 % 150, "x": rng.choice([n, n, None]), "post": f"p{n % 50}"}
            | {"kind": f"k{int(rng.paretovariate(3)) - 1}", "team": f"t{n % 4 if n % 50 else 9}"}
            | {"org": rng.choice(["o0", "o0", "o1"]), "user": rng.choice([1, 1, 2])}
            for n in range(150)
        ]
        self.store.data(
            """U.create({ id: 1, org: 'o0', teams: ['t0', 't1', 't2'], isGuest: false })
            rows.forEach(row => C.create(Object.assign(row, { tags: [U(row.user)] })))""",
            rows=rows,
        )

    def add(self, indexes: Sequence[str]) -> str:
        """Push further indexes, and return the warnings."""
        self.indexes += indexes
        body = "; ".join(f"index i{n} {{ {one} }}" for n, one in enumerate(self.indexes))
        text = "\n".join(["collection U {}", f"collection C {{ {body} }}", *self.roles])
        response = self.store.schema(SchemaRequest("update", (("main.fsl", text),)))
        assert 200 == response["status"], response
        return " ".join(response["data"].get("warnings", ()))

    def query(self) -> str:
        rng, number = self.rng, self.rng.randrange(3)
        call = f"C.i{number}({rng.choice(INDEXES[self.indexes[number]])})"
        text = rng.choice([call, "C.all()"])
        text += "".join(f".where({one})" for one in rng.sample(CONDITIONS, rng.randint(0, 2)))
        text += rng.choice(["", "", "", ".order(.x)"])
        return text + rng.choice([".count()", ".first()?.n", ".take(3).map(.n).toArray()"])

    def work(self, text: str, who: str = USER) -> Work:
        work = measure(self.store, text, who, hints=False)
        assert 200 == work.response["status"], (text, work.response)
        return work


def check_added_indexes(seed: int, outcomes: Counter[str]) -> None:
    """Add the indexes of generated roles. A warning excuses a query only if its advice helps."""
    rng = Random(seed)
    numbers = rng.sample(range(len(TESTS)), 2)
    one, other = (TESTS[number] for number in numbers)
    predicates = rng.choice([
        [one], [one], [one, other], [f"{one} && {other}"], [f"{one} || {other}"],
        [f"{one} && d.kind == 'k0'"], [f"{one} || d.kind == 'k2'"],
        [f"if ({ME}.isGuest) d.kind == 'k2' else {one}"],
    ])  # fmt: skip
    *first, last = rng.sample([*INDEXES], 4)
    app = Application(rng, predicates, first)
    before = {text: app.work(text) for text in [app.query() for _ in range(10)]}
    for index in [*(ROLE_INDEXES[n] + rng.choice(["", "; values [.n]"]) for n in numbers), last]:
        warnings = app.add([index])
        after = {text: app.work(text) for text in before}
        limits = {text: 3 * work.keys + KEYS_CONSTANT for text, work in before.items()}
        dearer = [text for text in before if after[text].keys > limits[text]]
        outcomes.update(cheap=len(before) - len(dearer), warned=len(dearer))
        if dearer:
            app.add([*dict.fromkeys(re.findall(r"add `index \w+ { (.*?) }`", warnings))])
            after = {text: app.work(text) for text in before}
        for text, work in after.items():
            context = seed, text, predicates, app.indexes, warnings
            assert before[text].response["data"] == work.response["data"], context
            must_change = re.search(rf"cannot use `{text[2:4]}`: [^:]* instead", warnings)
            if text in dearer and not must_change and "Its reads examine" not in warnings:
                assert work.keys <= limits[text], context
        before = after


@pytest.mark.generated
def test_index_at_most_triples_the_keys_of_a_query_unless_the_push_warns() -> None:
    outcomes = Counter[str]()
    for seed in seeds(1, 6, 30):
        check_added_indexes(seed, outcomes)
    if not IS_SMALL:
        assert 0 < outcomes["warned"] < outcomes["cheap"] / 5


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("team", "index", "condition"),
    [
        ("t9", "terms [.kind]", ".kind == 'k0'"),
        ("t9", "values [.n]", ".n > 3"),
        ("t1", "values [.n]", ".n > 147"),
    ],
)
def test_memberships_take_turns_with_the_index_of_a_filter(
    team: str, index: str, condition: str
) -> None:
    app = Application(Random(0), [f"['{team}'].any(t => t == d.team)"], ["terms [.team]"])
    text = f"C.where({condition}).map(.post).toArray()"
    before = app.work(text)

    app.add([index])

    assert before.response["data"] == app.work(text).response["data"]
    assert app.work(text).keys <= 3 * min(before.keys, app.work(text, "admin").keys) + KEYS_CONSTANT


@pytest.mark.slow
@pytest.mark.parametrize("number", range(len(TESTS)))
@pytest.mark.parametrize("values", ["", "; values [.x]"])
def test_repeated_exact_lookups_stay_cheap_with_the_index_of_a_role(
    number: int, values: str
) -> None:
    app = Application(Random(0), [TESTS[number]], [f"terms [.post]{values}"])
    lookups = ["C.i0(p).count()", "C.where(.post == p).count()", "C.i0(p).where(.x > 9).count()",
               "C.i0(p).max(.x)"]  # fmt: skip
    texts = [f'Array.sequence(0, 10).map(n => "p#{{n}}").map(p => {one})' for one in lookups]
    before = [*map(app.work, texts)]

    app.add([ROLE_INDEXES[number]])

    for text, work in zip(texts, before, strict=True):
        assert app.work(text).keys <= 3 * work.keys + KEYS_CONSTANT, text


@pytest.mark.generated
def test_equivalent_queries_have_similar_costs() -> None:
    for seed in seeds(1, 2, 10):
        rng, who = Random(seed), ("admin", USER)[seed % 2]
        own = "terms [.org]; " if who == USER else ""
        indexes = ["terms [.kind]", "terms [.post]", f"{own}values [.x]", f"{own}values [desc(.n)]"]
        app = Application(rng, TESTS[:1], [*indexes, "terms [.team]", "terms [.org]"])
        for group in EQUIVALENTS * 2:
            parts = dict(zip("PQ", rng.sample(CONDITIONS[:-1], 2), strict=True))
            parts["S"] = rng.choice(["C.all()", f"C.where({rng.choice(CONDITIONS)})"])
            texts = [one.translate(str.maketrans(parts)) for one in group]
            works = {text: app.work(text, who) for text in texts}
            best = min(works.values(), key=lambda work: work.keys)
            for text, work in works.items():
                assert best.response["data"] == work.response["data"], (seed, text)
                assert work.keys <= 2 * best.keys + KEYS_CONSTANT, (seed, text)


@pytest.mark.slow
def test_each_form_that_scans_gets_a_hint_with_the_cause() -> None:
    app = Application(Random(0), [], ["terms [.kind]"])
    parts = str.maketrans({"S": "C.all()", "P": ".post == 'none'", "Q": ".x < 0"})
    others = ["S.every(.post != 'none')", "S.map(.post).includes('none')", "S.max(.n + 1)"]
    for form in [*others, *(one for group in EQUIVALENTS for one in group)]:
        summary = app.store.query(form.translate(parts))["summary"]
        assert re.search(r"large_scan - .* because", summary), form
