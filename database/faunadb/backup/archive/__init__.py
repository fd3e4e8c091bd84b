"""The archiver of the log, its connection to the members, and the retention of the archive."""
