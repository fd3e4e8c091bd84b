"""Each way to write a query costs at most twice the cheapest way that reads the same data.

A question is generated, and is then rewritten into forms with the same result. Each form runs with
a token under a tenant predicate and with a server key. Its cost is the number of its calls.
"""

import json
from collections.abc import Callable, Iterator
from functools import partial
from itertools import product
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest

from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.effort import sample, seeds
from support.fql.engine_store import EngineStore
from support.fql.scan_data import evaluate
from support.fql.work import count_calls

MANUAL = Path(__file__).parents[5] / "docs/how-to/query-plans.md"
SCHEMA = """
collection Clinic {}
collection Staff {}
collection Doctor {}
collection Patient { index byClinic { terms [.clinic] } }
collection Visit {
  index byStart { terms [.clinic]; values [.start] }
  index byPatient { terms [.clinic, .patient]; values [.start] }
}
role staff {
  membership Staff
  privileges Doctor { read { predicate (d => d.clinic == Query.identity()!.clinic!) } }
  privileges Patient { read { predicate (p => p.clinic == Query.identity()!.clinic!) } }
  privileges Visit { read { predicate (v => v.clinic == Query.identity()!.clinic!) } }
  privileges Clinic { read }
}"""
DATA = """
let clinic = Clinic.create({ id: 1 })
Set.sequence(0, 30).forEach(n => Doctor.create({ id: n, clinic: clinic, n: n }))
Set.sequence(0, 300).forEach(n => Patient.create({ id: n, clinic: clinic, n: n }))
Set.sequence(0, 360).forEach(n => Visit.create({
  id: n, clinic: clinic, patient: Patient(n % 60), doctor: Doctor(n % 29), start: 10 * n,
  room: n % 7, status: if (n < 180) "done" else "booked" }))
Set.sequence(0, 480).forEach(n => Visit.create({
  id: 1000 + n, clinic: clinic, patient: Patient(200 + n % 6), doctor: Doctor(0), start: 9000 + n,
  room: n % 7, status: if (n < 180) "done" else "booked" }))
Token.create({ document: Staff.create({ clinic: clinic }) }).secret"""
ROWS = 30
PATIENTS = f"Patient.all().take({ROWS})"  # Each has 6 visits.
REGULARS = "Patient.all({ from: 200 }).take(6)"  # Each has 80 visits.
MAY_WRITE = "if (false) Clinic.create({})\n"
RATIO_MAX = 2.0
EARLY_END_RATIO_MAX = 1.5  # Of a form that can end early, to one that reads all of the same set.


class Form(NamedTuple):
    """A query. `is_whole` means that it reads all of a set, although a part decides the result.

    With `is_later_page`, the work is that of the cursor which `text` returns. `source` is the set.
    """

    text: str
    is_whole: bool = False
    is_later_page: bool = False
    source: str = ""


# The forms that may cost more, with their callers. Each key begins a row of the manual's table.
EXCEPTIONS: dict[str, Callable[[Form, str], bool]] = {
    "A token examines a whole collection": lambda form, who: (
        who == "token" and "Patient.all()" in form.text and "p =>" not in form.text
    ),
    "An array holds many documents": lambda form, _: (
        "Patient.all().toArray()" in form.text or "Patient.all().lastWhere" in form.text
    ),
    "A subquery has more than 64 entries": lambda form, _: REGULARS in form.text,
    "A filter follows `order`": lambda form, _: "byStart(Clinic(1)).order(" in form.text,
    "`indexWhere` or `lastIndexWhere`": lambda form, _: (
        "p =>" in form.text and "indexWhere" in form.text
    ),
    "A query that may write": lambda form, _: MAY_WRITE in form.text,
}
# S is a set and P a predicate. N is its negation, and B is the body of a function like it.
HAS_MATCH = [
    "{S}.any({P})", "!{S}.every({N})", "{S}.where({P}).nonEmpty()", "!{S}.where({P}).isEmpty()",
    "{S}.firstWhere({P}) != null", "{S}.where({P}).first() != null",
    "{S}.where({P}).take(1).count() > 0", "{S}.map({P}).includes(true)",
]  # fmt: skip
HAS_MATCH_IN_WHOLE = [
    "{S}.where({P}).count() > 0", "{S}.where({P}).toArray().nonEmpty()",
    "{S}.lastWhere({P}) != null", "{S}.toArray().any({P})", "!{S}.toArray().every({N})",
    "{S}.toArray().where({P}).nonEmpty()", "{S}.toArray().indexWhere({P}) != null",
    "{S}.toArray().map({P}).includes(true)",
]  # fmt: skip
VISIT_TESTS = ['v.status == "booked"', 'v.status == "lost"', "v.room == 3", "v.doctor.n > 20"]
VISITS = ["Visit.where(.patient == p)", "Visit.byPatient(p.clinic, p)"]


def forms_of(early: list[str], whole: list[str], source: str, test: str, row: str) -> list[Form]:
    """Fill in the templates. `test` is a condition on `v`, and `row` has `#` for the result."""
    parts = {"S": source, "P": f"v => {test}", "N": f"v => !({test})"}
    return [
        Form(row.replace("#", template.format(**parts)), template in whole, source=source)
        for template in early + whole
    ]


def for_each_patient(
    early: list[str], whole: list[str], rng: Random, patients: str = PATIENTS
) -> list[Form]:
    test = rng.choice(VISIT_TESTS)
    row = f"{patients}.map(p => #).toArray()"
    forms = [form for source in VISITS for form in forms_of(early, whole, source, test, row)]
    return [*forms, Form(MAY_WRITE + forms[-len(whole) - 1].text)]


def match_in_collection(rng: Random) -> list[Form]:
    test = rng.choice(["v.n < 0", "v.n == 250", "v.n * 2 > 400"])
    return forms_of(HAS_MATCH, HAS_MATCH_IN_WHOLE, "Patient.all()", test, "#")


def match_in_subquery(rng: Random) -> list[Form]:
    return for_each_patient(HAS_MATCH, HAS_MATCH_IN_WHOLE, rng)


def first_match_in_subquery(rng: Random, patients: str = PATIENTS) -> list[Form]:
    order, opposite = rng.sample([".start", "desc(.start)"], 2)
    early = [
        f"{{S}}.where({{P}}).order({order}).first()?.id",
        f"{{S}}.where({{P}}).order({opposite}).last()?.id",
        f"{{S}}.where({{P}}).order({order}).take(1).toArray().first()?.id",
        f"{{S}}.where({{P}}).order({order}).map(.id).first()",
        f"{{S}}.order({order}).firstWhere({{P}})?.id",
    ]
    whole = [
        f"{{S}}.where({{P}}).order({order}).toArray().first()?.id",
        f"{{S}}.order({order}).toArray().firstWhere({{P}})?.id",
    ]
    return for_each_patient(early, whole, rng, patients)


def first_match_in_long_subquery(rng: Random) -> list[Form]:
    return first_match_in_subquery(rng, REGULARS)


def first_match_in_collection(rng: Random) -> list[Form]:
    test = rng.choice(["v.room > 6", "v.room == 3 && v.start > 9400"])
    early = ["{S}.order(.start).firstWhere({P})?.id", "{S}.where({P}).order(.start).first()?.id"]
    whole = ["{S}.where({P}).order(.start).toArray().first()?.id"]
    return forms_of(early, whole, "Visit.byStart(Clinic(1))", test, "#")


def latest_in_subquery(rng: Random) -> list[Form]:
    early = [
        "{S}.order(desc(.start)).first()?.start", "{S}.order(.start).last()?.start",
        "{S}.max(.start)",
    ]  # fmt: skip
    return for_each_patient(early, ["{S}.map(.start).toArray().last()"], rng)


def subquery_in_predicate(rng: Random) -> list[Form]:
    """Return the forms that count the numbers for which a subquery finds nothing."""
    numbers = f"Array.sequence(0, {ROWS})"
    tests = rng.choice([
        ["Visit.where(.start >= 4 * n && .start < 4 * n + 4).isEmpty()",
         "Visit.byStart(Clinic(1), { from: 4 * n, to: 4 * n + 3 }).isEmpty()"],
        ["Visit.where(.patient == Patient(3 * n)).isEmpty()",
         "Visit.byPatient(Clinic(1), Patient(3 * n)).count() == 0"],
    ])  # fmt: skip
    templates = [
        "{A}.where({P}).length", "{A}.filter({P}).length", "{A}.toSet().where({P}).count()",
        "{A}.map({P}).where(x => x).length", "{A}.flatMap(n => if ({T}) [n] else []).length",
    ]  # fmt: skip
    pairs = product(templates, tests)
    return [Form(one.format(A=numbers, P=f"n => {test}", T=test)) for one, test in pairs]


def search_in_array(rng: Random) -> list[Form]:
    test = f"Visit.byPatient(Clinic(1), Patient(v)).count() == {rng.choice([0, 7])}"
    early = [
        "{S}.any({P})", "!{S}.every({N})", "{S}.indexWhere({P}) != null", "{S}.toSet().any({P})",
        "{S}.reverse().lastIndexWhere({P}) != null", "{S}.toSet().where({P}).nonEmpty()",
    ]  # fmt: skip
    whole = ["{S}.firstWhere({P}) != null", "{S}.map({P}).includes(true)"]
    return forms_of(early, whole, "Array.sequence(0, 90)", test, "#")


def pages_of(source: str, value: str) -> list[Form]:
    page = f".map(p => {value}).paginate({ROWS})"
    return [
        Form(f"{source}.drop({ROWS}){page}.data"),
        Form(f"{source}{page}.after", is_later_page=True),
    ]


def later_page_with_subquery(rng: Random) -> list[Form]:
    end = rng.choice(["count()", "order(desc(.start)).first()?.room", "any(.room == 3)"])
    return [form for visits in VISITS for form in pages_of("Patient.all()", f"{visits}.{end}")]


def later_page_with_references(rng: Random) -> list[Form]:
    value = rng.choice(["p.patient.n", "[p.start, p.patient.n, p.doctor.n]"])
    return pages_of("Visit.byStart(Clinic(1))", value)


QUESTIONS = [
    match_in_collection, match_in_subquery, first_match_in_collection, first_match_in_subquery,
    first_match_in_long_subquery, latest_in_subquery, subquery_in_predicate, search_in_array,
    later_page_with_subquery, later_page_with_references,
]  # fmt: skip


class Clinic:
    """The database, and the secrets of its callers."""

    def __init__(self) -> None:
        self.store = EngineStore(typechecked=False)
        response = self.store.schema(SchemaRequest("update", (("main.fsl", SCHEMA),)))
        assert 200 == response["status"], response
        self.secrets = {"token": self.store.data(DATA), "server": "server"}

    def run(self, form: Form, who: str) -> tuple[bytes, int | None]:
        """Return the result, and the cost unless the form is an exception."""
        text = form.text
        secret = self.secrets[who]
        if form.is_later_page:
            text = f"Set.paginate({json.dumps(self.store.data(text, secret))}).data"
        response, _ = evaluate(self.store, text, secret)
        assert 200 == response.http_status, (form, response.summary)
        if any(applies(form, who) for applies in EXCEPTIONS.values()):
            return response.data, None
        return response.data, count_calls(partial(evaluate, self.store, text, secret))


@pytest.fixture(scope="module")
def clinic() -> Clinic:
    return Clinic()


def expensive_forms(clinic: Clinic, forms: list[Form]) -> Iterator[str]:
    """Compare the results of `forms` for all callers, and describe each that costs too much."""
    runs = {run: clinic.run(*run) for run in product(forms, clinic.secrets)}
    expected, _ = next(iter(runs.values()))
    for run, (result, _) in runs.items():
        assert expected == result, run
    costs = sorted((calls, *run) for run, (_, calls) in runs.items() if calls)
    for calls, form, who in costs:
        for least, other, caller in costs:
            ratio_max = RATIO_MAX
            if (
                other.is_whole
                and not form.is_whole
                and (caller, other.source) == (who, form.source)
            ):
                ratio_max = EARLY_END_RATIO_MAX
            if other.is_whole >= form.is_whole and calls > ratio_max * least:
                yield f"{calls / least:.1f} times: {who}: {form.text}, not {caller}: {other.text}"
                break


@pytest.mark.sampled(1)
@pytest.mark.generated
@pytest.mark.parametrize("seed", seeds(1, 3, 12))
@pytest.mark.parametrize("question", QUESTIONS)
def test_form_costs_at_most_twice_the_cheapest_that_reads_the_same_data(
    clinic: Clinic, question: Callable[[Random], list[Form]], seed: int
) -> None:
    forms = sample(question(Random(seed)), 4)

    assert [] == list(expensive_forms(clinic, forms))


@pytest.mark.parametrize("exception", EXCEPTIONS)
def test_manual_lists_each_exception(exception: str) -> None:
    assert f"\n| {exception}" in MANUAL.read_text()
