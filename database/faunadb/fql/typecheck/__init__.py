"""Static type checking of queries, and the type information that is served to editors."""
