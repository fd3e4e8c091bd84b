"""Fake Kubernetes clusters and a standalone API server for operator tests."""
