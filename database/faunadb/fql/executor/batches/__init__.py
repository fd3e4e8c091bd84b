"""The batch executor, which reads sets and evaluates their functions for many rows at once.

    control      the start of a read in batches, and its repetition by the plain evaluator
    calls        the call of a function for each row
    documents    columns of documents: their fields, their loading and their authorization
    operators    the operators of a plan, such as a scan or a map, which return batches
    filters      the operators that reject elements: `where`, and authorization

Three modules of `executor` build on these and on the sets:

    subqueries          the read of one set for each row, as a single operation
    column_functions    FQL's operators and built-in functions on columns
    column_expressions  the evaluation of a function's syntax tree on columns

`arrays/` evaluates the far larger batches that come from the column cache.

The plain evaluator (`compiler/lower.py` and `SetValue.elements`) defines what a query means.
It also runs, without an entry in the plan, a handful of rows, a read that fails, functions that
write, the callbacks of `fold`, `forEach` and `reduce`, the merging of lookups, and a search for a
first match in a query that may write.

Invariants:
- A batch evaluates an expression only for the rows for which the plain evaluator would, so that
  it reads nothing that cannot change the result. The one exception is the surplus of a filter, in a
  query that cannot write. It changes only the cost (`control.with_surplus`, `evaluate.run`).
- A batch never decides an error, or the order of effects. If it meets either, the whole read is
  repeated by the plain evaluator. The errors in this package therefore need no location.
- Only a role predicate sees a document that the caller may not read.
"""
