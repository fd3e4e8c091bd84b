"""The optimizer, which lets `where`, `order`, `distinct` and role predicates use indexes.

It evaluates a read's operands, has `planner` choose the lookups, and returns a set of `lookups`.

    rewrites     equivalent forms of a read that an index can serve
    operands     the constraints of a `where`, and those of the caller's roles
    predicates   the reads and decisions that role predicates share, and the lookups they grant
    memberships  the constraints of a role that searches the caller's memberships
    routing      the equalities by which the changes of a subscriber are found
    totals       counts, sums and groups from the aggregates that an index declares
    prepared     plans with parameters, which serve every row and later requests
    groups       the lookups of a subquery for all rows of a batch
    outlines     the constraints from which a hint suggests an index, which are found without reads
    advisor      the hints that result from planning a read
    selection    the entry point, which the sets call each time they are read
"""
