"""The results that `faunadb` commands leave in the termination messages of their pods.

Each type has only the fields that the operator or the plugin reads. `faunadb` has types of its own,
and both programs are tested against the examples in `tests/contracts/job_results.json`.
"""
