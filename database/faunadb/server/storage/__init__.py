"""Background work on the data directory: snapshots, compaction, scrubbing and WAL reads."""
