"""`faunadb export`, which writes a database and its descendants as of one point in time.

command.py   the options and the output
writer.py    the layout of the files, and their transfer to a folder or an object store
source.py    the requests to the cluster
"""
