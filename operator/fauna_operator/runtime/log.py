"""The formats of the operator's log. Both limit the size of a record.

Messages quote text that users and members choose. In the text format, every line of a record but
the first is indented, so that such text cannot pass for another record.
"""

import logging

import msgspec

from fauna_operator.model.limits import truncated

MESSAGE_BYTES_MAX = 2_048
TRACE_BYTES_MAX = 8_192
CONTROL_CHARACTERS = dict.fromkeys((*range(32), *range(127, 160), 0x2028, 0x2029), "?")


class TextFormatter(logging.Formatter):
    """Formats each log record for people to read."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record's time, level, logger, message and any traceback."""
        head = f"{self.formatTime(record)} {record.levelname:7} {record.name}: "
        lines = "\n".join(_texts(self, record).values()).split("\n")
        text = "\n  ".join(line.translate(CONTROL_CHARACTERS) for line in lines)
        return truncated(head + text, MESSAGE_BYTES_MAX + TRACE_BYTES_MAX)


class JsonFormatter(logging.Formatter):
    """Formats each log record as one line of JSON."""

    def format(self, record: logging.LogRecord) -> str:
        """Return the record's time, level, logger, message and any traceback as JSON."""
        fields = {"time": record.created, "level": record.levelname.lower(), "logger": record.name}
        return msgspec.json.encode(fields | _texts(self, record)).decode()


def _texts(formatter: logging.Formatter, record: logging.LogRecord) -> dict[str, str]:
    texts = {"message": truncated(record.getMessage(), MESSAGE_BYTES_MAX)}
    if record.exc_info:
        texts["trace"] = truncated(formatter.formatException(record.exc_info), TRACE_BYTES_MAX)
    return texts
