"""The choice of indexes. It is pure: it reads no data, and evaluates no code.

    conditions   the comparisons in a predicate
    shapes       a filter without its values, once for each compiled function
    constraints  what those comparisons require of a stored document
    paths        what a collection's definition says about a field path
    choice       the index lookups that are worth trying for some constraints
    advice       the index that a hint suggests, and the warnings about a role's indexes

`optimizer` supplies the values of the constraints, and `lookups` reads what is chosen here.
"""
