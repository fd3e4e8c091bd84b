"""The comparison with etcd and PostgreSQL. `__main__.py` describes how to run it."""
