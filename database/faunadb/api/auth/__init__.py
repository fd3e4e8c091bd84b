"""Extraction of credentials from a request: the Authorization header, JWTs and JWKS retrieval.

Keys and roles are checked later, in the query's own snapshot, by `faunadb.fql.auth`.
"""
