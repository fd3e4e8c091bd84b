"""A Kubernetes cluster in Docker, created with kind."""
