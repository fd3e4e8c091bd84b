"""The ways to obtain a Kubernetes cluster: local processes, kind, or an existing cluster."""
