"""What tests need on top of `devcluster`: the pytest fixtures and fault injection."""
