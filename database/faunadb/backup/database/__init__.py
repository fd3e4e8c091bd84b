"""The restore of one database into a running cluster, as a client of its leader.

key_ranges.py      the keys that belong to one database and its descendants
partial_copy.py    the scratch copy of those keys, from a backup and the log
source.py          the databases in that copy, under new numbers
loader.py          the sequence of steps that loads and publishes them
"""
