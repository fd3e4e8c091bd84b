"""The FaunaCluster controller, which observes a cluster, plans one step and applies it.

Start with `reconciler.py`. `observe/` produces the observation, `plan/` decides, `status/` reports
the decision, and `act.py` applies it.
"""
