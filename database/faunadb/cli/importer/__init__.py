"""`faunadb import`, which loads an export or plain files into a running cluster.

The client only finds the files and splits them into records. The server converts and writes them
(`fql/importing/`), and remembers each batch, so the client keeps no state between runs.
"""
