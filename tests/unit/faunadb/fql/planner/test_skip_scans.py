"""An index that begins with the tenant serves a caller who may read all tenants."""

from typing import Any
from unittest.mock import patch

import pytest

from faunadb.fql import evaluate
from faunadb.fql.lookups import skipping
from faunadb.fql.runtime.planning import Planner
from faunadb.fql.schema_api.endpoints import SchemaRequest
from support.fql.batch_modes import plain_evaluator
from support.fql.engine_store import SECOND_US, EngineStore
from support.fql.skip_scans import counted_skip_scans
from support.fql.work import measure

SCHEMA = """
collection Patient { compute visits = (p => Visit.where(.patient == p).count()) }
collection Visit {
  history_days 1
  index byStart { terms [.clinic]; values [.start] }
  index byPatient { terms [.clinic, .patient]; values [.start] }
  index byRoom { terms [mva(.teams), .room] }
  index byDoctor { terms [.doctor] }
  index byDoctorStart { terms [.clinic, .doctor]; values [.start] }
}
role auditor { privileges Visit { read }; privileges Patient { read } }
role doctor {
  privileges Visit { read { predicate (v => v.doctor == "d1") } }
  privileges Patient { read }
}
"""
ODD_CLINICS = '[null, 1, 1.0, "1", ["a", "b"], [], { a: 1 }, Patient(99), TransactionTime()]'
READS = [
    "Visit.where(.patient == Patient(3)).map(.id).toArray()",
    "Visit.where(.patient == Patient(3)).reverse().map(.clinic).toArray()",
    "Visit.where(.patient == Patient(3)).order(desc(.start)).first()!.id",
    "Visit.where(.patient == Patient(3) || .start < 4).count()",
    "Visit.where(.room == 2).map(.id).toArray()",
    "Visit.where(.room == 2).count()",
    "Visit.all().order(.start).take(5).map(.id).toArray()",
    "Patient.all().map(.visits).toArray()",
    "Patient.all().map(p => Visit.where(.patient == p).map(.clinic).toArray()).toArray()",
]


def store_with(clinics: str, visits: int) -> EngineStore:
    store = EngineStore(typechecked=False)
    assert 200 == store.schema(SchemaRequest("update", (("main.fsl", SCHEMA),)))["status"]
    store.data(f"""let clinics = {clinics}
      Set.sequence(0, 20).forEach(n => Patient.create({{ id: n }}))
      Set.sequence(0, {visits}).forEach(n => Visit.create({{
        id: n, clinic: clinics[n % clinics.length], patient: Patient(n % 20), start: n * 7 % 50,
        teams: Array.sequence(0, n % 3), room: n % 7, doctor: "d#{{n % 3}}" }}))""")
    return store


@pytest.fixture(scope="module")
def odd() -> EngineStore:
    return store_with(ODD_CLINICS, 150)


@pytest.fixture(scope="module")
def clinics() -> EngineStore:
    """Five clinics. Each patient has five visits in one of them."""
    return store_with("Array.sequence(0, 5)", 100)


def scanned(store: EngineStore, text: str) -> Any:
    with patch.object(evaluate, "IndexPlanner", Planner):
        return store.query(text, commit=False)["data"]


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "form",
    [
        "{read}",
        "at (Time.epoch({past}, 'microseconds')) {{ {read} }}",
        """let before = {read}
        Visit.create({{ id: 999, clinic: 'new', patient: Patient(3), start: -1, room: 2 }})
        [before, {read}]""",
    ],
    ids=["present", "past", "own write"],
)
@pytest.mark.parametrize("read", READS)
def test_result_is_that_of_a_scan(odd: EngineStore, read: str, form: str) -> None:
    text = form.format(read=read, past=odd.now_us)
    expected = scanned(odd, text)
    odd.now_us -= SECOND_US

    with counted_skip_scans() as counts:
        response = odd.query(text, commit=False)

    assert (200, expected) == (response["status"], response["data"])
    assert counts["skip scans"]


@pytest.mark.parametrize("source", ["{own}", "{own}.order(.start)", "{own}.concat({own})"])
def test_iteration_that_adds_clinics_visits_what_a_scan_visits(
    odd: EngineStore, source: str
) -> None:
    text = source.format(own="Visit.where(.patient == Patient(3))")
    text += '.fold([], (ids, v) => ids.append(v.update({ clinic: "c#{ids.length}" }).id))'

    assert scanned(odd, text) == odd.query(text, commit=False)["data"]


def test_past_read_and_cursor_find_a_clinic_that_has_no_documents_any_more() -> None:
    store = store_with('["a", "b", "c"]', 60)
    ids = "Visit.where(.patient == Patient(3)).map(.id)"
    page = store.data(f"{ids}.paginate(1)")
    past = f"at (Time.epoch({store.now_us}, 'microseconds')) {{ {ids}.toArray() }}"
    store.data('Visit.where(.clinic == "b").forEach(.delete())')

    assert [["3", "23"], ["3", "23", "43"]] == store.data(f"[{ids}.toArray(), {past}]")
    assert ["23", "43"] == store.data("Set.paginate(after, 9)", after=page["after"])["data"]


@pytest.mark.parametrize("who", ["admin", "server", "@role/auditor"])
def test_computed_field_reads_only_its_documents_in_one_batch(
    clinics: EngineStore, who: str
) -> None:
    work = measure(clinics, "Patient.all().map(.visits).toArray()", who, explain=True)

    assert [5] * 20 == work.response["data"]
    assert 20 + 100 == work.documents
    assert "by row" not in [plan["operation"] for plan in work.response["stats"].get("plans", ())]


@pytest.mark.parametrize("read", [*READS, 'Visit.where(.doctor == "d1").order(.start).first()'])
def test_first_terms_are_not_listed_for_a_caller_with_a_read_predicate(
    clinics: EngineStore, read: str
) -> None:
    with counted_skip_scans() as counts:
        response = clinics.query(read.replace(".visits", ".id"), "@role/doctor", commit=False)

    assert 200 == response["status"]
    assert 0 == counts["listings"]


def test_index_that_needs_no_skip_scan_is_preferred(clinics: EngineStore) -> None:
    with counted_skip_scans() as counts:
        clinics.data('Visit.where(.doctor == "d1" && .start > 40).order(.start).count()')

    assert 0 == counts["listings"]


def test_many_clinics_are_probed_once_and_the_hint_gives_the_remedy(
    clinics: EngineStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(skipping, "TERMS_MAX", 2)
    text = "Patient.all().map(p => Visit.where(.patient == p).count()).toArray()"
    with patch.object(skipping.FirstTerms, "of", lambda *_: None):
        scan = measure(clinics, text, hints=False)

    work = measure(clinics, text, hints=False)
    summary = clinics.query(text, commit=False, hints=True)["summary"]

    assert (scan.plan, scan.documents) == (work.plan, work.documents)
    assert scan.steps + 3 * skipping.LOOKUP_STEPS == work.steps
    assert "byPatient begins with `.clinic`, which has more than 2 values" in summary
    assert "`.clinic == other.clinic`" in summary


@pytest.mark.slow
@pytest.mark.parametrize("clinic_count", [5, 20, 60])
@pytest.mark.parametrize("end", ["first()?.id", "isEmpty()", "take(2).count()"])
def test_subquery_that_most_documents_match_costs_about_as_much_as_a_scan(
    clinic_count: int, end: str
) -> None:
    store = store_with(f"Array.sequence(0, {clinic_count})", 16 * clinic_count)
    store.data("Visit.all().forEach(v => v.update({ room: 2, teams: [v.clinic] }))")
    text = f"Array.sequence(0, 40).map(_ => 2).map(n => Visit.where(.room == n).{end})"
    with patch.object(skipping.FirstTerms, "of", lambda *_: None):
        scan = measure(store, text, hints=False)

    work = measure(store, text, hints=False)

    assert scan.response["data"] == work.response["data"]
    assert work.steps < 3 * scan.steps


def test_collection_with_few_documents_for_each_clinic_is_scanned() -> None:
    store = store_with("Array.sequence(0, 5)", 5 * skipping.ENTRIES_PER_TERM_MIN - 1)

    assert (("scan", "Visit", ""),) == measure(store, READS[0]).plan


def test_batch_of_subqueries_reads_an_index_that_repeats_its_first_term() -> None:
    store = store_with('["a", "b"]', 60)
    terms = [{"field": name} for name in ("clinic", "room", "start", "clinic")]
    store.data(
        "Visit.definition.update({ indexes: { byRoom: null, again: { terms: terms } } })",
        terms=terms,
    )
    text = "Array.sequence(0, 9).map(n => Visit.where(.room == n && .start == 7 * n).count())"

    assert scanned(store, text) == store.data(text)


def test_query_that_may_write_scans_no_further_than_by_row() -> None:
    """The scan takes turns with the lookups, and each of its documents can cause a conflict."""
    store = store_with("Array.sequence(0, 10)", 200)
    text = "Visit.where(.start >= 25).map(.id).toArray()\nPatient.create({})"
    with plain_evaluator():
        by_row = store.query(text, commit=False)["stats"]["read_ops"]

    assert by_row == store.query(text, commit=False)["stats"]["read_ops"]
