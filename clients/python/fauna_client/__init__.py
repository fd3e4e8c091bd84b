"""A cluster-aware Python client for faunadb.

The client discovers the members of a cluster, fails over between them and retries each query under
one request ID, so that a write is applied at most once. See `docs/reference/python-client.md`.
"""

from fauna_client.async_client import AsyncClient
from fauna_client.client import Client
from fauna_client.errors import (
    Contended,
    DeadlineExceeded,
    FaunaError,
    OutcomeUnknown,
    QueryError,
    ResponseNotStored,
    ServerError,
    Unauthorized,
    Unavailable,
)
from fauna_client.subscriptions.iterators import (
    AsyncLiveSubscription,
    AsyncSubscription,
    LiveSubscription,
    Subscription,
)
from fauna_client.template import Template, fql
from fauna_client.values import (
    Document,
    Event,
    EventSource,
    FeedPage,
    LiveResult,
    LiveSnapshot,
    Module,
    Moment,
    Page,
    Reference,
    Result,
    SetCursor,
)
from fauna_client.values.serialization import json_default

__all__ = [
    "AsyncClient",
    "AsyncLiveSubscription",
    "AsyncSubscription",
    "Client",
    "Contended",
    "DeadlineExceeded",
    "Document",
    "Event",
    "EventSource",
    "FaunaError",
    "FeedPage",
    "LiveResult",
    "LiveSnapshot",
    "LiveSubscription",
    "Module",
    "Moment",
    "OutcomeUnknown",
    "Page",
    "QueryError",
    "Reference",
    "ResponseNotStored",
    "Result",
    "ServerError",
    "SetCursor",
    "Subscription",
    "Template",
    "Unauthorized",
    "Unavailable",
    "fql",
    "json_default",
]
