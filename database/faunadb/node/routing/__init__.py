"""Routing of requests: reads are served locally and writes are forwarded to the leader."""
