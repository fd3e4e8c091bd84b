"""Document writes and the enforcement of field types."""
