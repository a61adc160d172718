"""Logging of every process: one line per event, to standard error or a rotated file, text or JSON.

Loggers are the standard library's, named by module. No record payload and no secret is logged. An
event that belongs to a request names it with ``extra=request_fields(…)``.

JSON has one object per line, in ASCII, with these keys in this order. Keys with a question mark are
absent if the value is not known:

    timestamp_ms  int     wall time
    level         str     debug, info, warning, error or critical
    logger        str     the module
    message       str
    node_id?      int     id of the node that logs
    request_id?   str     connection:correlation id, the same in all events of one request
    client_id?    str     the client's own name for itself
    api?          str     Kafka's name of the request
    api_version?  int
    exception?    str     traceback
"""

from __future__ import annotations

import json
import logging
import logging.handlers
import os
import sys
import time
from collections.abc import Mapping
from io import TextIOWrapper
from typing import Any

from ottla.core.text.redaction import without_secrets

LEVELS = ("debug", "info", "warning", "error")
FORMATS = ("text", "json")

_REQUEST_FIELDS = ("request_id", "client_id", "api", "api_version")

# Characters that end a line for some reader, control a terminal, or turn the writing direction.
# They are escaped, because logs contain names that untrusted clients choose.
_ESCAPES = {code: f"\\x{code:02x}" for code in (*range(0x20), *range(0x7F, 0xA0))} | {
    0x0A: "\\n",
    0x0D: "\\r",
    0x09: "\\t",
    **{code: f"\\u{code:04x}" for code in (*range(0x2028, 0x202F), *range(0x2066, 0x206A))},
}


def request_fields(
    connection_id: str, correlation_id: int, client_id: str | None, api: str, api_version: int
) -> dict[str, Any]:
    """Return the `extra` of an event that belongs to a request."""
    return {
        "request_id": f"{connection_id}:{correlation_id}",
        "client_id": client_id,
        "api": api,
        "api_version": api_version,
    }


class TextFormatter(logging.Formatter):
    """Formats an event as `2026-01-31T12:00:00.123Z INFO broker.main: message`.

    A traceback follows in the same line.
    """

    def format(self, record: logging.LogRecord) -> str:
        stamp = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        text = record.getMessage()
        request_id = getattr(record, "request_id", None)
        if request_id is not None:
            text = f"[{request_id}] {text}"
        if trace := _traceback_of(record, self):
            text += "\n" + trace
        return (
            f"{stamp}.{int(record.msecs):03d}Z {record.levelname:<7} "
            f"{record.name}: {without_secrets(text).translate(_ESCAPES)}"
        )


class JsonFormatter(logging.Formatter):
    """Formats each event as one line of JSON, which includes `constants`."""

    def __init__(self, constants: Mapping[str, object] | None = None) -> None:
        super().__init__()
        self._constants = dict(constants or {})

    def format(self, record: logging.LogRecord) -> str:
        event: dict[str, object] = {
            "timestamp_ms": int(record.created * 1000),
            "level": record.levelname.lower(),
            "logger": record.name,
            "message": without_secrets(record.getMessage()),
            **self._constants,
        }
        for name in _REQUEST_FIELDS:
            value = getattr(record, name, None)
            if value is not None:
                event[name] = value
        if trace := _traceback_of(record, self):
            event["exception"] = without_secrets(trace)
        return json.dumps(event)


def _traceback_of(record: logging.LogRecord, formatter: logging.Formatter) -> str | None:
    """Return the entry's traceback. The entries of an app have it only as text."""
    return formatter.formatException(record.exc_info) if record.exc_info else record.exc_text


def configure_logging(
    level: str = "info",
    log_format: str = "text",
    *,
    file: str | None = None,
    file_bytes_max: int = 10_485_760,
    files_kept: int = 3,
    node_id: int | None = None,
) -> None:
    """Send the events of all loggers, and Python's warnings, to `file` or standard error.

    This replaces earlier handlers. A file is rotated at `file_bytes_max` bytes. The last
    `files_kept` older files stay beside it. All have mode 0600. Raises OSError if the file cannot
    be written.
    """
    handler: logging.Handler
    if file is None:
        handler = logging.StreamHandler(sys.stderr)
    else:
        handler = _PrivateRotatingFile(
            file, maxBytes=file_bytes_max, backupCount=files_kept, encoding="utf-8"
        )
    constants = {} if node_id is None else {"node_id": node_id}
    handler.setFormatter(JsonFormatter(constants) if log_format == "json" else TextFormatter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level.upper())
    logging.captureWarnings(True)


def logs_json_to_stderr() -> bool:
    """Return whether `configure_logging` has chosen JSON without a file."""
    return any(
        isinstance(handler.formatter, JsonFormatter)
        and not isinstance(handler, logging.FileHandler)
        for handler in logging.getLogger().handlers
    )


def reopen_log_file(handler: logging.Handler) -> None:
    """Reopen the log file after another program, such as logrotate, has renamed it.

    If the path cannot be opened, logging continues in the old file.
    """
    if isinstance(handler, _PrivateRotatingFile):
        try:
            if (old := handler.setStream(handler._open())) is not None:
                old.close()
        except OSError as error:
            logging.getLogger(__name__).error("log.file cannot be opened again: %s", error)


class _PrivateRotatingFile(logging.handlers.RotatingFileHandler):
    """A log file that only its owner may read, since logs contain client ids, topic names and
    addresses."""

    def _open(self) -> TextIOWrapper:
        descriptor = os.open(self.baseFilename, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
        # An event must not be lost because a client's name has half a surrogate pair.
        return open(descriptor, "a", encoding=self.encoding, errors="backslashreplace")
