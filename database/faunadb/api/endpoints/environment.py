"""The `/environment/1` endpoint, which provides schema names and types to editors.

Unlike on other endpoints, errors are not wrapped in an `error` object.
"""

from http import HTTPStatus

import msgspec

from faunadb.api.request import Request
from faunadb.api.responses import JSON, JSON_TYPE, Headers, Response
from faunadb.errors import FaunaError, Forbidden, Unauthorized
from faunadb.fql.schema_api.endpoints import SchemaRequest
from faunadb.model.codec import QueryResponse
from faunadb.node.requests import Caller, Outcome, Query, SchemaCall

_REQUEST = SchemaRequest("environment")
_encode = msgspec.json.Encoder().encode


def environment_query(_request: Request, caller: Caller) -> Query:
    """Return the query for the names and types in the caller's database."""
    return Query(SchemaCall(_REQUEST), caller=caller)


def environment_response(outcome: Outcome) -> Response:
    """Convert an outcome to an HTTP response."""
    match outcome:
        case Unauthorized() | QueryResponse(http_status=HTTPStatus.UNAUTHORIZED):
            text = "Invalid token, unable to authenticate request"
            return _error_response(Unauthorized(text), (JSON_TYPE, ("www-authenticate", "Bearer")))
        case FaunaError():
            return _error_response(outcome)
        case QueryResponse(http_status=HTTPStatus.OK):
            body = {
                "schema_version": outcome.schema_version,
                "environment": msgspec.Raw(outcome.data),
            }
            return Response(200, _encode(body))
    return _error_response(
        Forbidden("A valid admin/server key must be provided to use this endpoint")
    )


def _error_response(error: FaunaError, headers: Headers = JSON) -> Response:
    body = {"code": error.code, "message": str(error)}
    return Response(error.http_status, _encode(body), headers)
