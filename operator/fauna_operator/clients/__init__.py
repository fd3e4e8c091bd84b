"""Clients for the Kubernetes API and for the admin API of members."""
