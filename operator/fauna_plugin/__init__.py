"""The `kubectl fauna` plugin, for inspecting, querying, backing up and restoring clusters."""
