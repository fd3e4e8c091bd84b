"""A fuzzer that damages bits or pages of an open LMDB state and compares the answers with a model.

`python -m fuzz.bit_flips --flips 10000` prints the outcomes for each kind of target. Safety rule 18
in docs/internals/safety.md records the result.
"""
