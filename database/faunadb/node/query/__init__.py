"""Execution of queries and event feeds against a member's state."""
