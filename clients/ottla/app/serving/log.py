"""The log of an application's process."""

from __future__ import annotations

import logging
from typing import Literal, TypeAlias

from ottla.core.errors import ConfigError
from ottla.core.logs import FORMATS, LEVELS, JsonFormatter

LogLevel: TypeAlias = Literal["debug", "info", "warning", "error"]
LogFormat: TypeAlias = Literal["text", "json"]


class ReadableFormatter(logging.Formatter):
    """Writes tracebacks on lines of their own.

    Exceptions often quote records. So control characters are escaped, and further lines are
    indented: a record can neither imitate an event nor control the terminal.
    """

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)-7s %(name)s: %(message)s")

    def format(self, record: logging.LogRecord) -> str:
        return "\n    ".join(map(printable, super().format(record).split("\n")))


def printable(text: str) -> str:
    """The text with Python's escapes for the characters that are not printable."""
    if text.isprintable():
        return text
    return "".join(one if one.isprintable() else repr(one)[1:-1] for one in text)


def set_up_log(level: LogLevel, log_format: LogFormat) -> None:
    """Log to standard error, unless the program has configured logging itself."""
    for name, value, known in (("log_level", level, LEVELS), ("log_format", log_format, FORMATS)):
        if value not in known:
            raise ConfigError(f"{name} is one of {', '.join(known)}, not {value!r}")
    handler = logging.StreamHandler()
    handler.setFormatter(JsonFormatter() if log_format == "json" else ReadableFormatter())
    logging.basicConfig(level=level.upper(), handlers=[handler])
