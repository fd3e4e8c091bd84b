"""Planning and validation of the `migrations` blocks of collections.

`lineage` runs the statements in order and records where each field comes from and where it ends up.
`statement_checks` and `live_checks` validate that record against the submitted and the live schema,
and `steps` converts it to the steps that migrate documents. `planner` is the entry point.
`additions` and `narrowing` cover the changes that need no statement.

The behaviour of the statements and the error messages are Fauna's.
"""
