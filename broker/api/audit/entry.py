"""One line of the audit log.

A JSON object in ASCII with these keys in this order. Keys with a question mark are absent if there
is no value:

    timestamp_ms    int   wall time; of equal refusals the first, of a series the last
    node_id         int   the broker that served the client
    principal       str   ``User:alice``; ``User:ANONYMOUS`` if the client did not authenticate
    client_id?      str   the client's own name for itself
    host            str   the client's address
    listener        str   the listener to which the client is connected
    api             str   Kafka's name of the request, as in the process log
    operation?      str   the right that the request needs
    resource_type?  str
    resource_name?  str
    result          str   allowed, denied, failed, or unknown: the change may still take effect
    error?          str   Kafka's error code, or SUBJECT_AUTHORIZATION_FAILED
    reason?         str   why the client could not authenticate
    attempted_user? str   the name with which the client failed to authenticate
    mechanism?      str   how the client authenticated, in the line of a login
    count?          int   how many equal events this line stands for, if there was more than one
    change?         obj   what was changed, unless the request was denied or failed

Clients choose most of these texts. JSON escapes quotes, line breaks and control characters, so that
an entry is always one line.
"""

from __future__ import annotations

import json
from collections.abc import Hashable
from dataclasses import dataclass, field
from typing import Any, Final

from ottla.core.errors import ErrorCode, code_name

LINE_BYTES_MAX: Final = 65_536
"""The longest line. A longer line is written without `change`."""
TEXT_CHARACTERS_MAX: Final = 1_000
"""The longest text in an entry. Longer texts are truncated."""

ACCESS_DENIED_CODES: Final = frozenset(
    code
    for code in ErrorCode
    if code.name.endswith("_AUTHORIZATION_FAILED") or code is ErrorCode.SASL_AUTHENTICATION_FAILED
)
_UNKNOWN_OUTCOME_CODES: Final = frozenset(
    {
        ErrorCode.REQUEST_TIMED_OUT,
        ErrorCode.NOT_CONTROLLER,
        ErrorCode.UNKNOWN_SERVER_ERROR,
        ErrorCode.NOT_LEADER_OR_FOLLOWER,
        ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        ErrorCode.NOT_COORDINATOR,
        ErrorCode.COORDINATOR_NOT_AVAILABLE,
        ErrorCode.KAFKA_STORAGE_ERROR,
    }
)
"""Errors that can occur after a change is made, for example when a leader moves while the change
is replicated."""


@dataclass(frozen=True, slots=True)
class AuditEntry:
    """One request for one resource, and its result.

    Two entries are equal if they differ only in `change` and `series`.
    """

    principal: str
    client_id: str | None
    host: str
    listener: str
    api: str
    operation: str | None
    resource_type: str | None
    resource_name: str | None
    error: int = 0
    reason: str | None = None
    change: Any = field(default=None, compare=False)
    mechanism: str | None = None
    attempted_user: str | None = None
    series: Hashable | None = field(default=None, compare=False)
    """If this is not None, the entry is an event that clients repeat all the time, such as a login.

    Equal entries with an equal `series` value may then share one line (series.py). If it is None,
    each entry has its own line.
    """

    def line(self, timestamp_ms: int, node_id: int, count: int = 1) -> bytes:
        """Return the entry as a line, with its line break."""
        event = {
            "timestamp_ms": timestamp_ms,
            "node_id": node_id,
            "principal": self.principal,
            "client_id": self.client_id,
            "host": self.host,
            "listener": self.listener,
            "api": self.api,
            "operation": self.operation,
            "resource_type": self.resource_type,
            "resource_name": self.resource_name,
            "result": _result_name(self.error),
            "error": self._error_name() if self.error else None,
            "reason": self.reason,
            "attempted_user": self.attempted_user,
            "mechanism": self.mechanism,
            "count": count if count > 1 else None,
            "change": self.change or None,
        }
        line = _encode_line(event)
        if len(line) > LINE_BYTES_MAX:
            line = _encode_line({**event, "change": "too long for this log"})
        return line

    def _error_name(self) -> str:
        if (
            self.resource_type == "SUBJECT" and self.error in ACCESS_DENIED_CODES
        ):  # Kafka has no code for it
            return "SUBJECT_AUTHORIZATION_FAILED"
        return code_name(self.error)


def change_may_have_applied(error: int) -> bool:
    """Return whether a request with this error code has changed something, or may have."""
    return not error or error in _UNKNOWN_OUTCOME_CODES


def truncate_text(text: str) -> str:
    """Return `text`, shortened if it is long."""
    return text if len(text) <= TEXT_CHARACTERS_MAX else f"{text[:TEXT_CHARACTERS_MAX]}…"


def _result_name(error: int) -> str:
    if not error:
        return "allowed"
    if error in ACCESS_DENIED_CODES:
        return "denied"
    return "unknown" if error in _UNKNOWN_OUTCOME_CODES else "failed"


def _encode_line(event: dict[str, Any]) -> bytes:
    present_fields = {key: value for key, value in event.items() if value is not None}
    return json.dumps(present_fields, allow_nan=False).encode("ascii") + b"\n"
