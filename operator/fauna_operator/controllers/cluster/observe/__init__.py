"""The observation of a cluster. `observe.py` reads it, and `timers.py` adds the durations."""
