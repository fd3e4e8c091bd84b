"""The replayer, which keeps a standby cluster up to date with the log archive of its source.

`replayer.py` reads the store and sends entries to the leader. `source.py` and `batch.py` make its
decisions, and `archive_reader.py` reads the segments.
"""
