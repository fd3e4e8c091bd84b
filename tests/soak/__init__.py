"""The soak test on Kubernetes, which `make soak` runs. docs/internals/testing.md describes it."""
