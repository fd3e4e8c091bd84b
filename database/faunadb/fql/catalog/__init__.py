"""The system collections, such as `Collection` and `Role`, and validation of their definitions."""
