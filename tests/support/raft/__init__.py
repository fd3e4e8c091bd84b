"""Test harness for the Raft core, in which the test controls every delivery, sync and failure."""
