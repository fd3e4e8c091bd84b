"""The error in the termination message of a Job or a member."""

from typing import Annotated

import msgspec


class Failure(msgspec.Struct, frozen=True):
    """The error with which a command or a member exited."""

    reason: str = ""  # a short code, such as "store"
    detail: str = ""
    needed_bytes: Annotated[int, msgspec.Meta(ge=0, le=2**50)] = 0  # of scratch space

    @classmethod
    def from_message(cls, message: str, chars_max: int | None = None) -> Failure:
        """Parse the last line of a termination message.

        Any other line, such as the end of a traceback, becomes the detail, cut to `chars_max`.
        """
        line = last_line(message)
        try:
            return msgspec.json.decode(line, type=cls)
        except msgspec.DecodeError:
            return cls(detail=line[:chars_max])

    def __str__(self) -> str:
        return ": ".join(filter(None, (self.reason, self.detail)))


def last_line(message: str) -> str:
    """Return the last line of a termination message, which may be the end of the pod's log."""
    return message.strip().rpartition("\n")[2]
