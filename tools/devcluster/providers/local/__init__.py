"""A Kubernetes cluster of local processes, with each node in its own Linux namespaces."""
