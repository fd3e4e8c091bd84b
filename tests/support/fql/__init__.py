"""Support code for the FQL tests: the store and the case runner."""
