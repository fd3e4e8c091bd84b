"""Durable storage: the data directory, the write-ahead log, the LMDB state and snapshots.

This is the only package that uses LMDB. A failed fsync is fatal.
"""
