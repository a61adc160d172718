"""Sends a call (`ottla.protocol.calls.table`).

A call has two wire forms. The current form is the request OttlaCall. The *old form* wraps the call
in one of Kafka's config requests (old_form.py).

The client chooses the form for each connection, so the brokers of a cluster may run different
releases. It first sends a *probe*, an OttlaCall that does nothing, because a proxy may close the
connection at an unknown request. The client uses OttlaCall if the broker offers it and the probe
succeeds. Otherwise it uses the old form.
"""

from __future__ import annotations

import json
from collections import deque
from typing import Final

from ottla.client.administration import old_form
from ottla.client.connections.connection import Address, Connection
from ottla.client.errors import ConnectionLostError, UnsupportedApiError, protocol_error
from ottla.core.errors import DecodeError
from ottla.core.text.typed_json import encode_without_defaults, from_json
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.call import PROBE, SOFTWARE_NAME, Call, CallPendingError
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest
from ottla.protocol.messages.ottla_call_response import OttlaCallResponse

_OTTLA_CALL_VERSION: Final = 0
_rejecting_addresses: Final[deque[Address]] = deque(maxlen=256)
"""The addresses at which the connection broke during a probe, probably because of a proxy.

Calls to these addresses use the old form. If the connection broke for another reason, the entry
does no harm, because every broker also serves every call in the old form.
"""


class ProbeLostError(ConnectionLostError):
    """The connection broke before the call was sent. A new connection will use the old form."""


def send_call[ArgumentsT, ResultT](
    connection: Connection,
    call: Call[ArgumentsT, ResultT],
    arguments: ArgumentsT,
    *,
    validate_only: bool = False,
    timeout_ms: int | None = None,
    if_unknown: str = "",
    subject: str = "",
) -> ResultT:
    """Send a call once, and return its result.

    Raises UnsupportedApiError with the text `if_unknown` if the broker does not know the call. The
    message of any other error begins with `subject`, unless the broker's message already contains
    `subject`.
    """
    # A call that changes nothing is always sent with `validate_only`.
    validate_only = validate_only or not call.changes
    if_unknown = if_unknown or f"the broker at {connection.address} has no call {call.name}"
    if not _serves_ottla_call(connection):
        return old_form.send(
            connection,
            call,
            arguments,
            validate_only=validate_only,
            timeout_ms=timeout_ms,
            if_unknown=if_unknown,
        )
    request = OttlaCallRequest(
        call.name, validate_only, encode_without_defaults(arguments).encode()
    )
    response = _exchange(connection, request, timeout_ms)
    message = response.error_message
    # The broker is still working on the call, and the caller may repeat it.
    if response.is_pending or old_form.reports_pending(message):
        raise CallPendingError(message)
    if response.is_unknown:
        raise UnsupportedApiError(if_unknown)
    if response.error_code:
        subject = subject or ("" if message else f"the {call.family}")
        raise protocol_error(response.error_code, subject, message)
    try:
        return from_json(call.result, json.loads(response.result))
    except ValueError as error:
        raise DecodeError(f"the broker's response to '{call.action}' is not JSON") from error


def _exchange(
    connection: Connection, request: OttlaCallRequest, timeout_ms: int | None
) -> OttlaCallResponse:
    pending = connection.send(
        ApiKey.OTTLA_CALL, request, version=_OTTLA_CALL_VERSION, timeout_ms=timeout_ms
    )
    return connection.receive(pending, OttlaCallResponse, timeout_ms)


def _serves_ottla_call(connection: Connection) -> bool:
    """Return whether this connection can use OttlaCall. The first use sends the probe."""
    if connection.serves_ottla_call is None:
        try:
            is_served = (
                connection.address not in _rejecting_addresses
                and _probe_ottla_call_support(connection)
            )
        except ConnectionLostError as error:
            _rejecting_addresses.append(connection.address)
            raise ProbeLostError(str(error)) from error
        connection.serves_ottla_call = is_served
    return connection.serves_ottla_call


def _probe_ottla_call_support(connection: Connection) -> bool:
    """Return whether the broker offers OttlaCall and a probe reaches it.

    A proxy may close the connection at either request. Neither request changes anything.
    """
    lowest, highest = connection.offered_to(SOFTWARE_NAME).get(ApiKey.OTTLA_CALL, (0, -1))
    if not lowest <= _OTTLA_CALL_VERSION <= highest:
        return False
    return not _exchange(connection, OttlaCallRequest(PROBE, validate_only=True), None).error_code
