"""The responses to requests that exceed a limit of the client port."""

from faunadb.api.limits import Limits
from faunadb.api.responses import channel_error, error_response
from faunadb.errors import RequestTooLarge, TooManyPending


class LimitResponses:
    """Responses that are encoded once, so that a flood of such requests is cheap to reject.

    Clients of Fauna may recognize the first sentence of each message, so do not reword it.
    """

    def __init__(self, limits: Limits) -> None:
        self.too_large = error_response(
            RequestTooLarge(
                f"Request entity is too large. The limit is {limits.request_bytes_max} bytes, so "
                "split the data among several requests."
            )
        )
        self.too_many = error_response(
            TooManyPending(
                f"Too many pending requests. The limit is {limits.requests_in_flight_max} for each "
                "member, so retry later and send fewer at once.",
                retry_after_s=1,
            )
        )
        self.too_many_subscribers = error_response(
            TooManyPending(
                "Too many connections are open. This database or secret has used up its share of "
                f"the {limits.subscribers_max} connections that this member allows for streams and "
                "live queries. Close some, or connect to another member.",
                retry_after_s=5,
            )
        )
        self.headers_too_large = channel_error(
            400,
            f"bad request. The headers exceed the limit of {limits.header_bytes_max} bytes, so "
            "remove or shorten some.",
        )
        self.too_slow = channel_error(
            408,
            f"request timeout: Client timed out. Send the whole request within "
            f"{limits.request_s:g} s.",
        )
