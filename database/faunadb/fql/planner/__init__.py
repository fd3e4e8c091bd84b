"""The query planner, which lets `where`, `order`, `distinct` and role predicates use indexes.

    conditions   the comparisons in a predicate (pure)
    constraints  what those comparisons require of a stored document (pure)
    fields       the paths for which an index holds what a query would read
    operands     the constraints of a `where`, and those of the caller's roles
    memberships  the constraints of a role that searches the caller's memberships
    choice       the index lookups that are worth trying for some constraints (pure)
    skipping     the first terms of an index, which a skip scan looks up
    racing       the combination of lookups that take turns (pure)
    reading      the documents that chosen lookups find, in the order of the set that they replace
    operators    the same documents in batches
    stages       the operators that only a planned read needs
    groups       the lookups of a subquery for all rows of a batch
    candidates   the set that replaces a scan, with faster ways to read a single index
    merging      the merge of ordered reads into the order of a sort
    routing      the equalities by which the changes of a subscriber are found
    predicates   the reads and decisions that role predicates share, and the lookups they grant
    totals       counts, sums and groups from the aggregates that an index declares
    advice       the index that a hint suggests, and the warnings about a role's indexes (pure)
    outlines     the constraints from which a hint suggests an index, which are found without reads
    advisor      the hints that result from planning a read
    rewrites     equivalent forms of a read that an index can serve
    prepared     plans with parameters, which serve every row and later requests
    planner      the entry point, which the sets call each time they are read

Invariants: a planned set yields the elements and the positions of the plain one, so a cursor or an
event source stores no plan, and does not depend on the indexes that existed when it was created.
A plan only selects documents. Each of them is still authorized.
"""
