"""Fuzzer that generates random FQL queries and schema files and runs them against a database.

Queries are generated from the registry of built-in functions. Any exception other than a regular
query error is a failure.

    PYTHONPATH=database:tests python -m fuzz.fql_programs --seeds 1000 [--first SEED]
"""

from fuzz.fql_programs.scenario import FuzzFailure, fuzz_queries, fuzz_schema

__all__ = ["FuzzFailure", "fuzz_queries", "fuzz_schema"]
