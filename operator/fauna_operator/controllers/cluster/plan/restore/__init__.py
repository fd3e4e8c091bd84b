"""The rules that restore a cluster from a backup or a survivor. Start with `recovery.py`."""
