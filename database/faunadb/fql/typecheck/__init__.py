"""Static type checking of queries and the type signatures of the standard library."""
