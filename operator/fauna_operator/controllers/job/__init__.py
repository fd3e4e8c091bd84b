"""The Job controller, which ends the pods that a sidecar keeps running after their work is done.

The other controllers read their Jobs through `observe.py`.
"""
