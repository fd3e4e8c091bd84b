"""The member process: startup, shutdown, snapshots, metrics and logging.

This package connects the node to the real disk, network and clock. `server` is the entry point.
"""
