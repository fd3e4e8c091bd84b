"""The reading of the index lookups that `planner` has chosen.

    fields       the paths for which an index holds what a query would read
    skipping     the first terms of an index, which a skip scan looks up
    racing       the combination of lookups that take turns (pure)
    merging      the merge of ordered reads into the order of a sort
    reading      the documents that chosen lookups find, in the order of the set that they replace
    cached       the constraints of a plan on the column cache, which races the index
    stages       the operators that only a planned read needs
    operators    the same documents in batches
    candidates   the set that replaces a scan, with faster ways to read a single index

Invariants: a planned set yields the elements and the positions of the plain one, so a cursor or an
event source stores no plan, and does not depend on the indexes that existed when it was created.
A plan only selects documents. Each of them is still authorized.
"""
