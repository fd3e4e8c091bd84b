"""Coverage-guided fuzzing of every decoder of untrusted bytes, and the corpus that it produced.

Run it with `make fuzz-guided`, which installs atheris (the `fuzz` extra).

Note: this module must import nothing, because `guided` can only instrument modules that have not
been imported yet.
"""
