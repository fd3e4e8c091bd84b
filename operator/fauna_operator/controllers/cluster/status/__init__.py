"""The status of a FaunaCluster and its Events, as pure functions. Start with `status.py`."""
