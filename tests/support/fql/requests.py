"""The construction of FQL requests."""

from typing import Any

from faunadb.node.requests import Fql, Query


def fql_query(body: bytes, **options: Any) -> Query:
    """Return a request for `body`. Each option is a field of either `Fql` or `Query`."""
    own = {name: options.pop(name) for name in Fql.__struct_fields__ if name in options}
    return Query(Fql(body, **own), **options)
