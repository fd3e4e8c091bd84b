"""`make soak` and `make endurance`, the long tests that docs/internals/testing.md describes."""
