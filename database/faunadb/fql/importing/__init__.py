"""The server side of `faunadb import`: the requests to `/import/1`, evaluated like queries."""
