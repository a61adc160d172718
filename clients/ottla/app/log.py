"""Sets up and formats the log of an application's process."""

from __future__ import annotations

import logging
import re
from typing import Any, Final, Literal, TypeAlias

from ottla.core.errors import ConfigError
from ottla.core.rate_limited_log import RateLimitedLogger
from ottla.core.system.logs import FORMATS, LEVELS, JsonFormatter
from ottla.core.text.redaction import without_secrets

LogLevel: TypeAlias = Literal["debug", "info", "warning", "error"]
LogFormat: TypeAlias = Literal["text", "json"]

_SUPPRESS_REPEATS_MS: Final = 30_000
_DISTINCT_MESSAGES_MAX: Final = 1_000
_TRACEBACK_CHARACTERS_MAX: Final = 64_000
_VARIABLE_PARTS_PATTERN: Final = re.compile(r"#(producer|consumer)-\d+|\(after \d+ms.*")


class RepeatFilter(logging.Filter):
    """Passes each warning or error of librdkafka once in 30 s.

    While no broker is reachable, each consumer reports a refused connection 20 times a second.
    """

    def __init__(self) -> None:
        super().__init__()
        self._limit = RateLimitedLogger(
            logging.getLogger(__name__),
            interval_ms=_SUPPRESS_REPEATS_MS,
            keys_max=_DISTINCT_MESSAGES_MAX,
        )

    def filter(self, record: logging.LogRecord) -> bool:
        if record.levelno < logging.WARNING:
            return True
        return self._limit.allows(_VARIABLE_PARTS_PATTERN.sub("", record.getMessage()))


class _BoundedFormatter(logging.Formatter):
    """Omits the middle of a long traceback, since an exception can quote a whole record."""

    def formatException(self, ei: Any) -> str:  # noqa: N802
        text, half = without_secrets(super().formatException(ei)), _TRACEBACK_CHARACTERS_MAX // 2
        if (omitted := len(text) - 2 * half) <= 0:
            return text
        return f"{text[:half]} [{omitted:,} characters omitted] {text[-half:]}"


class BoundedJsonFormatter(_BoundedFormatter, JsonFormatter):
    """Writes one JSON object per line."""


class ReadableFormatter(_BoundedFormatter):
    """Writes tracebacks on lines of their own.

    Exceptions often quote records. So control characters are escaped, and further lines are
    indented. Otherwise the content of a record could imitate a log entry or control the terminal.
    """

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)-7s %(name)s: %(message)s")

    def format(self, record: logging.LogRecord) -> str:
        return "\n    ".join(map(printable, super().format(record).split("\n")))


def printable(text: str) -> str:
    """Return the text with Python's escapes for the characters that are not printable."""
    if text.isprintable():
        return text
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in text)


def set_up_log(level: LogLevel, log_format: LogFormat) -> None:
    """Log to standard error, unless the program has configured logging itself."""
    for name, value, allowed_values in (
        ("log_level", level, LEVELS),
        ("log_format", log_format, FORMATS),
    ):
        if value not in allowed_values:
            raise ConfigError(f"{name} is one of {', '.join(allowed_values)}, not {value!r}")
    handler = logging.StreamHandler()
    handler.setFormatter(BoundedJsonFormatter() if log_format == "json" else ReadableFormatter())
    logging.basicConfig(level=level.upper(), handlers=[handler])
