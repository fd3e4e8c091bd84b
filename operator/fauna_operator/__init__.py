"""The Kubernetes operator, which manages FaunaClusters and their backups and restores.

Each controller observes the current state, computes a plan with a pure function, and then acts on
it. Imports point one way:

    manager → controllers → runtime → clients → policy → pki | render → model

Start reading at `controllers/cluster/plan/__init__.py`, which lists the planning rules in order.
"""
