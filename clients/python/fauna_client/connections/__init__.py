"""The connections for queries: their pools, and the health checks that abandon a failed member."""
