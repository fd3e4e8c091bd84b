"""The FaunaRestore controller, which validates a restore and prepares it.

It carries out a restore of one database, but never stops a member. From the phase `Accepted` on,
the cluster controller carries out an in-place restore (see `controllers/cluster/plan/restore/`).
"""
