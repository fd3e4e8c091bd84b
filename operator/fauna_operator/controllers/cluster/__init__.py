"""The FaunaCluster controller, which observes a cluster, plans one step and applies it.

Start with `reconciler.py`. `observe`, `parse` and `timers` produce the observation, `plan` decides,
and `act` applies the decision. `status`, `conditions` and `operation` report it.
"""
