"""Infrastructure shared by the controllers.

It holds the reconciler base class, the work queue, change tracking, Kubernetes Events and metrics.
"""
