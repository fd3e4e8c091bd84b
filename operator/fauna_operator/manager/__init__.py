"""The operator process: startup, leader election, watches, resync and health endpoints."""
