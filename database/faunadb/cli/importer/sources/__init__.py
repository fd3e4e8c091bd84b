"""The reading of a source: listing and unpacking its files, and splitting them into records."""
