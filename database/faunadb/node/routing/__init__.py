"""Routing of requests: reads are served locally, and writes are committed by the leader."""
