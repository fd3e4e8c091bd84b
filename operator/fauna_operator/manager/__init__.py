"""The operator process: startup, leader election, kopf's watches, resync and health endpoints."""
