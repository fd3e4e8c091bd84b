"""The restore of one database into a running cluster, as a client of its leader.

source.py    one database and its descendants in a scratch copy of the source cluster
loader.py    the sequence of steps that loads and publishes them
"""
