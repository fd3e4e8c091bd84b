"""The query planner, which lets `where`, `firstWhere`, `order` and `distinct` use indexes.

    conditions   the comparisons in a predicate (pure)
    fields       the paths for which an index holds what a query would read (pure)
    operands     the values that the fields are compared with
    choice       the best index for those values and an order (pure)
    reading      index lookups that yield documents in the order of a scan, or distinct values
    merging      index lookups that yield documents in the order of a sort
    advice       the index that a hint suggests (pure)
    planner      the entry point, which the sets call each time they are read

Invariants: a plan is never stored. A planned set yields the elements and the positions of the plain
one, so a cursor or an event source does not depend on the indexes that existed when it was created.
"""
