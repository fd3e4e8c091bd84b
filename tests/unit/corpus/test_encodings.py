"""The output of the encoders, compared with the samples in the corpus."""

import copy
from itertools import takewhile
from typing import Any

import msgspec
import pytest

from corpus import census, encoders
from corpus.layout import ALL, CURRENT, REWRITE_HINT, Corpus, is_contained
from faunadb.backup.stores import encryption

EARLIER = [corpus for corpus in ALL if corpus != CURRENT]
# The formats that were added without a feature level, and why a version that lacks them is correct.
OPTIONAL_FORMATS = {
    "FINDINGS": "the file only feeds an alert",
    "fencing seals": "the record is still encrypted with the key in its header",
    "peer activity message": "a member that does not respond is reported as missing",
    "peer load message": "no client is moved to a member that does not respond",
    "peer root secret notice": "a member that ignores it keeps the secrets of its own file",
}
# The same for a kind of node message, and for the last fields of one.
OPTIONAL_MESSAGES = {"LeaseRequest": "it is sent only to a leader of the same version"}
OPTIONAL_FIELDS = {
    "hashed": "a leader that ignores it hashes the password itself",
    "is_hash_accepted": "without it, a member only leaves the next passwords to the leader",
    "offloaded": "a leader that ignores it evaluates the query itself",
    "version": "it belongs to `offloaded`",
    "is_result_accepted": "without it, a member counts nothing",
    "invitation": "without it, a member leaves all writes to the leader",
}
# The same for a field of a JSON format. Without a sample of the clocks, a time is not converted.
OPTIONAL_KEYS = {"backup manifest": "clock", "read point": "clocks"}
# The last fields that only earlier versions send. No supported version reads them.
RETIRED_FIELDS = {"counts_passwords"}


def without_optional_fields(samples: dict[str, Any]) -> dict[str, Any]:
    """Return the samples of node messages as a version with only the required fields has them."""
    labels: dict[bytes, str] = {}
    for label, sample in samples.items():
        if label.split()[0] in OPTIONAL_MESSAGES:
            continue
        message = msgspec.msgpack.decode(bytes.fromhex(sample["bytes"]))
        fields = sample["fields"]
        is_batch = list(fields) == ["messages"]
        parts = (
            zip(message[-1], fields["messages"], strict=True) if is_batch else [(message, fields)]
        )
        for values, named in parts:
            for _ in takewhile({*OPTIONAL_FIELDS, *RETIRED_FIELDS}.__contains__, reversed(named)):
                values.pop()
        labels.setdefault(msgspec.msgpack.encode(message), label)
    return {label: {"bytes": data.hex()} for data, label in labels.items()}


def without_key(samples: dict[str, Any], key: str) -> dict[str, Any]:
    """Return the samples of a JSON format as a version without the field `key` has them."""
    found: dict[str, Any] = {}
    for label, sample in samples.items():
        fields = msgspec.json.decode(bytes.fromhex(sample["bytes"]))
        fields.pop(key, None)
        found[label] = {"bytes": msgspec.json.encode(fields).hex()}
    return found


def test_encoders_write_the_bytes_of_this_version() -> None:
    recorded, current = CURRENT.read("encodings"), encoders.record()

    assert [] == encoders.changed_samples(recorded, current), REWRITE_HINT
    assert recorded == current, REWRITE_HINT


def test_every_change_since_a_release_has_a_new_version() -> None:
    for corpus in EARLIER:
        recorded = corpus.read("encodings")
        current = encoders.record(recorded["inputs"])
        for name in OPTIONAL_FORMATS.keys() - recorded["formats"].keys():
            del current["formats"][name]
        for formats in (recorded["formats"], current["formats"]):
            messages = formats["peer node message"]
            messages["samples"] = without_optional_fields(messages["samples"])
            for name, key in OPTIONAL_KEYS.items():
                formats[name]["samples"] = without_key(formats[name]["samples"], key)

        changes = encoders.unversioned_changes(recorded, current)

        assert [] == changes, f"these differ from {corpus}; raise codec.FEATURE_LEVEL"


@pytest.mark.parametrize("corpus", ALL, ids=str)
def test_samples_decode_to_their_fields(corpus: Corpus) -> None:
    for name, recorded in corpus.read("encodings")["formats"].items():
        if name in encoders.BYTE_FORMATS:
            continue
        form = encoders.STRUCT_FORMATS[name]
        is_negotiated = name.startswith("peer ") and name not in OPTIONAL_FORMATS
        if is_negotiated and recorded["versions"] != [form.version]:
            continue  # The handshake rejects that version, and nothing stores its messages.
        for label, sample in recorded["samples"].items():
            decoded = encoders.fields_of(form.decode(bytes.fromhex(sample["bytes"])))
            fields = sample["fields"]
            if name == "peer node message" and RETIRED_FIELDS & fields.keys():
                fields = {key: fields[key] for key in fields.keys() - RETIRED_FIELDS}
                assert fields.keys() == decoded.keys(), "a retired position must not be reused"

            assert is_contained(fields, decoded), (name, label, decoded)


def test_every_marker_file_has_samples() -> None:
    samples = [
        next(iter(each["samples"].values()))
        for each in CURRENT.read("encodings")["formats"].values()
    ]
    sampled = {bytes.fromhex(each["bytes"])[:8] for each in samples}

    assert {encryption.MAGIC} == census.magic_numbers() - sampled, "its output is random"


@pytest.mark.parametrize(
    ("feature_level", "version", "expected"),
    [(0, 0, ["WAL frame: mirror"]), (1, 0, []), (0, 1, [])],
)
def test_changed_sample_needs_a_higher_feature_level_or_format_version(
    feature_level: int, version: int, expected: list[str]
) -> None:
    old = CURRENT.read("encodings")
    new = copy.deepcopy(old)
    new["formats"]["WAL frame"]["samples"]["mirror"]["bytes"] += "00"
    new["formats"]["WAL frame"]["versions"][0] += version
    new["feature_level"] += feature_level

    assert expected == encoders.unversioned_changes(old, new)
