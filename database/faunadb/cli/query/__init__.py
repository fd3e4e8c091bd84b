"""`faunadb query`, which finds and cancels expensive queries."""
