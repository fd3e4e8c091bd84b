"""Authentication of keys, tokens and JWTs, and selection of the request's database."""
