"""The controllers: cluster, backup, restore, schedule, archive, database and job.

Every controller has the same four parts. `observe` reads the current state, `plan` decides what to
do without any I/O, `act` writes to the API, and `reconciler` calls the other three. Controllers do
not import each other, except that all of them may read their Jobs through `job`.
"""
