"""The archiver of the log, and the retention of the archive."""
