"""The evaluation of wide batches: thousands of documents from the column cache, as NumPy arrays.

    columns       the values of an expression for all rows, and their distinct combinations
    documents     the rows of a cached block, and their fields
    kernels       comparisons, arithmetic and the parts of times
    similarity    `Math.similarity`, exact and estimated
    expressions   the evaluation of a function's syntax tree
    ordering      the rows that can be among the first of a sort
    aggregation   counts, sums and the other aggregates of groups
    batch         the `WideBatch` through which the operators use all of these

Whatever has no kernel is evaluated by the code for ordinary batches, once for each distinct
combination of its operands. The invariants of `batches/` apply here too.

Invariant: a kernel returns exactly what the plain evaluator would, or declines. An estimate
may only exclude a row, and only if its proven bound does.

Note: a worker must not import this package. `BlockScan` does so when it first gets a cached block.
"""
