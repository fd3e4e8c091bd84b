"""The `faunadb bulk` commands, which update or delete many documents in batches."""
