"""The FaunaDatabase controller: a child database, its schema, and the keys of its applications."""
