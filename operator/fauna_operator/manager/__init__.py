"""The operator process: watches, leader election, health endpoints and the watchdog."""
