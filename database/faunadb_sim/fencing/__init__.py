"""The fencing record in the simulator: its store, and the changes of role that depend on it."""
