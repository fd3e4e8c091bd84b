"""Index entries: their computation, their history and their reuse after a schema change."""
