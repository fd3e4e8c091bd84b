"""A replicated, strictly serializable document database that is compatible with Fauna's drivers."""
