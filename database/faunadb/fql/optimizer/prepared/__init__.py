"""Plans with parameters, which are prepared once and then serve every row and every request.

    plans     the planner's choice for a shape, once for each version of a collection
    binding   the values of one read, and the lookups that the plan makes with them

A read is planned with its values instead if they can change the choice, as null can. So are
the reads of a limited caller that gets hints or plans, because these must not show a proof.

Invariants: a prepared plan depends only on a shape and on the definition of its collection. It has
no value, identity or decision of a role. See safety rule 31 in `docs/internals/safety.md`.
"""
