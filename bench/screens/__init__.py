"""The benchmark of twenty application screens. `__main__.py` describes how to run it."""
