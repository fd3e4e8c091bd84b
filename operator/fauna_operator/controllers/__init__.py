"""The controllers: cluster, backup, restore, schedule, archive, database and job.

Every controller package has the same four modules. `observe` reads the current state, `plan`
decides what to do without any I/O, `act` writes to the API, and `reconciler` calls the other three.
"""
