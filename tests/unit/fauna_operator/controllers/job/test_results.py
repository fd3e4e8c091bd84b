"""The operator's types for the results of Jobs, compared with the recorded contract."""

import json
from typing import Any

import msgspec
import pytest

from corpus.layout import ALL, Corpus
from fauna_operator.model.results import jobs
from fauna_operator.model.results.failure import Failure
from fauna_operator.model.results.jobs import decode_result
from support.job_results import CONTRACT

# The examples that each type decodes, by the start of their names.
READERS: dict[type[msgspec.Struct], tuple[str, ...]] = {
    jobs.BackupResult: ("backup", "verify"),
    jobs.ValidationResult: ("dry run",),
    jobs.RestoreResult: ("restore",),
    jobs.DatabaseRestoreResult: ("database restore",),
    jobs.SearchResult: ("find-cluster",),
    jobs.InspectionResult: ("inspect",),
    jobs.KeepResult: ("keep",),
    jobs.DeletionResult: ("delete",),
    jobs.PruneResult: ("prune",),
    Failure: ("failure",),
}
UNREAD = ("expire", "mark-moved", "database abandonment")  # only the state of their Jobs matters


def examples(result_type: type[msgspec.Struct], results: dict[str, Any]) -> list[dict[str, object]]:
    return [each for name, each in results.items() if name.startswith(READERS[result_type])]


def test_every_result_type_and_every_example_is_tested() -> None:
    declared = {getattr(jobs, name) for name in vars(jobs) if name[1:].endswith("Result")}
    prefixes = sum(READERS.values(), UNREAD)

    assert declared | {Failure} == READERS.keys()
    assert [] == [name for name in CONTRACT if not name.startswith(prefixes)]


@pytest.mark.parametrize("result_type", READERS)
@pytest.mark.parametrize("corpus", ALL, ids=str)
def test_recorded_results_decode_to_the_same_values(
    result_type: type[msgspec.Struct], corpus: Corpus
) -> None:
    for example in examples(result_type, corpus.read("job_results")):
        decoded = decode_result(json.dumps(example), result_type)
        fields = msgspec.json.decode(msgspec.json.encode(decoded))
        shared = fields.keys() & example.keys()

        assert decoded == msgspec.convert(example, result_type, strict=True)
        assert {key: example[key] for key in shared} == {key: fields[key] for key in shared}


@pytest.mark.parametrize("result_type", READERS)
def test_every_field_that_is_read_is_in_the_contract(result_type: type[msgspec.Struct]) -> None:
    recorded = {key for example in examples(result_type, CONTRACT) for key in example}

    assert set() == set(result_type.__struct_encode_fields__) - recorded


@pytest.mark.parametrize("line", ["", "Killed", "[1]", '{"backup_id": "cut sh'])
def test_line_that_is_not_a_json_object_is_an_unavailable_result(line: str) -> None:
    assert jobs.BackupResult() == decode_result(line, jobs.BackupResult)


def test_result_with_a_field_of_the_wrong_type_is_rejected() -> None:
    with pytest.raises(msgspec.ValidationError, match="index"):
        decode_result('{"index": []}', jobs.RestoreResult)


@pytest.mark.parametrize(
    ("message", "text"),
    [
        ('a log line\n{"reason": "store", "detail": "HTTP 403"}\n', "store: HTTP 403"),
        ("Traceback\nMemoryError", "MemoryErro"),
        ('{"reason": ["forged"]}', '{"reason":'),
        ("", ""),
    ],
)
def test_failure_is_read_from_the_last_line(message: str, text: str) -> None:
    assert text == str(Failure.from_message(message, chars_max=10))
