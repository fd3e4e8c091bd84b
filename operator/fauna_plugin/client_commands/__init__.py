"""The commands that use a cluster's client API through a port forward."""
