"""The Job controller, which ends the pods that a sidecar keeps running after their work is done.

`outcome.py` also tells the other controllers how a Job ended.
"""
