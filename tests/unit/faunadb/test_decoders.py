"""Fuzz tests for every decoder of untrusted bytes: each input is decoded or cleanly rejected.

    make fuzz INPUTS=100000       run each decoder on this many inputs (FAUNA_FUZZ)
    make fuzz-guided              run coverage-guided fuzzing for SECONDS_EACH=60 per decoder

The inputs are random bytes, valid samples with random mutations, and the corpus that guided runs
have saved in `tests/fuzz/decoders/corpus`.
"""

import contextlib
import random
import time

import pytest

from fuzz.decoders.catalogue import DECODERS, Decoder
from fuzz.decoders.corpus import CORPUS_BYTES_MAX, CORPUS_DIR, corpus_path, load_corpus
from support.effort import fuzz_inputs

INPUTS = fuzz_inputs(300)  # per decoder
DEEP = 100_000


@pytest.mark.parametrize("decoder", DECODERS, ids=lambda decoder: decoder.name)
def test_mutated_input_is_decoded_or_rejected(decoder: Decoder) -> None:
    """Valid samples decode, and no input raises an undeclared exception."""
    for block in decoder.valid_inputs:
        decoder.decode(block)
    rng = random.Random(decoder.name)
    refused, began_s = 0, time.monotonic()
    for number in range(INPUTS):
        block = mutate(rng, rng.choice(decoder.valid_inputs))
        try:
            decoder.decode(block)
        except decoder.expected_errors:
            refused += 1
        except Exception as error:
            raise AssertionError(f"input {number}: {block!r}") from error
    print(f"{decoder.name}: {INPUTS} inputs, {refused} refused, {time.monotonic() - began_s:.1f} s")


@pytest.mark.sampled(3)
@pytest.mark.parametrize("decoder", DECODERS, ids=lambda decoder: decoder.name)
def test_deeply_nested_input_is_decoded_or_rejected(decoder: Decoder) -> None:
    """The nesting may also be inside an unknown field."""
    sample = decoder.valid_inputs[0]
    longer = (
        bytes([sample[0] + 1]) + sample[1:]
    )  # adds one item to a MessagePack map or array header
    for block in (
        *(b"[" * DEEP, b"(" * DEEP, b"a { " * DEEP, b'"#{' * DEEP, b"\x91" * DEEP),
        *(longer + b"\x91" * DEEP, longer + b"\xa1x" + b"\x91" * DEEP),
        *(b'{"%s":' % name + b"[" * DEEP for name in (b"query", b"data", b"error", b"x")),
        sample.rstrip()[:-1] + b', "x": ' + b"[" * DEEP,
    ):
        with contextlib.suppress(*decoder.expected_errors):
            decoder.decode(block)


@pytest.mark.parametrize("decoder", DECODERS, ids=lambda decoder: decoder.name)
def test_corpus_input_is_decoded_or_rejected(decoder: Decoder) -> None:
    """The corpus holds inputs that reached new code in coverage-guided runs."""
    for block in load_corpus(decoder.name):
        with contextlib.suppress(*decoder.expected_errors):
            decoder.decode(block)


def test_corpus_is_small_and_has_no_orphaned_files() -> None:
    files = sorted(CORPUS_DIR.iterdir())

    assert [] == [path for path in files if path not in {corpus_path(d.name) for d in DECODERS}]
    assert sum(path.stat().st_size for path in files) <= CORPUS_BYTES_MAX


def mutate(rng: random.Random, good: bytes) -> bytes:
    """Return random bytes, or a valid input with random mutations."""
    if rng.random() < 0.1:
        return rng.randbytes(rng.randrange(200))
    block = bytearray(good)
    for _ in range(rng.randrange(5)):
        offset = rng.randrange(len(block) + 1)
        match rng.randrange(5):
            case 0:
                del block[offset : offset + rng.randrange(1, 9)]
            case 1:
                block[offset:offset] = rng.randbytes(rng.randrange(1, 5))
            case 2:
                block[offset:offset] = block[offset : offset + rng.randrange(1, 40)]
            case 3:
                block[offset : offset + 1] = rng.choice(
                    (b"\xff", b"\0", b"(", b'"', b"{", b"@", b"\x7f")
                )
            case _ if offset < len(block):
                block[offset] ^= 1 << rng.randrange(8)
    return bytes(block[: rng.randrange(len(block) + 1)] if rng.random() < 0.1 else block)
