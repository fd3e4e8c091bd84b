"""The `faunadb schema` commands, which synchronize a directory of FSL files and a database."""
