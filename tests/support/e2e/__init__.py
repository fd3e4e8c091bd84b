"""Workloads and helpers for end-to-end tests on a real Kubernetes cluster."""
