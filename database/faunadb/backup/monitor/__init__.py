"""The archiver's report of the times that its object store can restore.

`checker` reads the store, `recovery` derives the report from the catalog, and `metrics` renders it
for Prometheus.
"""
