"""The Job controller, which ends the pods that a sidecar keeps running after their work is done.

It also deletes a Job whose pod is stranded on a failed node, so that its owner creates another.
The other controllers read their Jobs through `observe.py`.
"""
