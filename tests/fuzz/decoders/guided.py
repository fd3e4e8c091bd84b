"""Subprocess in which libFuzzer fuzzes a single decoder.

    python -m fuzz.decoders.guided CORPUS_DIR DECODER_NAME [LIBFUZZER_OPTION ...]

Note: modules imported before `instrument_imports` are not instrumented for coverage.
"""

import contextlib
import sys

import atheris

with atheris.instrument_imports(include=["faunadb", "fauna_client"]):
    from fuzz.decoders.catalogue import DECODERS


def main() -> None:
    program, folder, name, *options = sys.argv
    (decoder,) = (d for d in DECODERS if d.name == name)

    def test_one_input(block: bytes) -> None:
        with contextlib.suppress(*decoder.expected_errors):
            decoder.decode(block)

    atheris.Setup([program, folder, *options], test_one_input)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
