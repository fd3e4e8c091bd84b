"""Infrastructure shared by the controllers.

It holds the reconciler base class, the work queue, the writer, change tracking and metrics.
"""
