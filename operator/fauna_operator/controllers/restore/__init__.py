"""The FaunaRestore controller, which validates a restore and prepares it.

It never modifies an existing cluster. From the phase `Accepted` on, the cluster controller carries
out an in-place restore (see `fauna_operator.controllers.cluster.plan.restore`).
"""
