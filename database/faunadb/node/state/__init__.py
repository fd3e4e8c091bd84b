"""A member's applied state, and the reads, callers and subscriptions that it serves."""
