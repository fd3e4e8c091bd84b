"""The controllers: cluster, backup, restore, schedule, archive, database and job.

In each controller, `observe` reads the current state, `plan` decides what to do without any I/O,
and `reconciler` calls both and applies the plan. Writes that need more than `ResourceWriter` are in
`act`. Controllers do not import each other, except that all may read their Jobs through `job`.
"""
