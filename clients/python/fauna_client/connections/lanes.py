"""The lanes of a client's requests, each with its own limit on the requests in flight.

A member delays some responses to slow down guessing. The users of a backend share one client, so
those requests are counted apart from the others.
"""

import re
from enum import Enum, auto
from hmac import compare_digest

from fauna_client.settings import Settings
from fauna_client.steps import Send

DELAYED_MAX = 256
# A key, a token or a JWT. Members have the same pattern, and reject such a secret without a delay.
GENERATED_SECRET = re.compile(r"fn[\w-]{38,}|ey[\w-]{16,}\.[\w-]*\.[\w-]*", re.ASCII)


class Lane(Enum):
    ORDINARY = auto()
    GUESS = auto()  # The secret is either invalid, or a root secret other than the client's own.
    DELAYED = auto()  # The member has announced a delay. A request moves here if there is room.


def lane_limits(settings: Settings) -> dict[Lane, int]:
    return dict.fromkeys(Lane, settings.connections) | {Lane.DELAYED: DELAYED_MAX}


def first_lane(send: Send, own_secret: str) -> Lane:
    """Return the lane in which a request starts. The scope of its secret does not matter."""
    secret = send.headers.get("authorization", own_secret).removeprefix("Bearer ")
    key = secret.partition(":")[0]
    is_own = compare_digest(key, own_secret.partition(":")[0])
    return Lane.ORDINARY if is_own or GENERATED_SECRET.fullmatch(key) else Lane.GUESS
