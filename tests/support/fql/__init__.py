"""Support code for the FQL tests: an in-memory fake store, the real store and the case runner."""
