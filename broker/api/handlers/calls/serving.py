"""Serves one call: checks its declared right, parses its arguments, and runs its handler.

A call has arguments and a result in JSON. `ottla.protocol.calls.table` declares each call, with the
right on the cluster that it needs. `Work` runs a long function in slices, between which other tasks
run.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from functools import partial
from importlib import import_module
from typing import Any, Final

from broker.api.handlers.services import BrokerServices
from broker.api.security.access import CLUSTER_NAME, RequiredAccess, ResourceType
from broker.api.security.permissions import AUTHORIZATION_ERROR_CODES, PermissionChecker
from broker.api.security.session import Session
from ottla.core.configs.config_spec import shown
from ottla.core.errors import DecodeError, ErrorCode, OttlaError, ProtocolError
from ottla.core.text.typed_json import as_json, from_json
from ottla.protocol.calls.call import Call, CallPendingError
from ottla.protocol.calls.table import CALLS
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest
from ottla.protocol.messages.ottla_call_response import OttlaCallResponse
from storage.process.interpreter import compute_in_thread, import_in_thread
from storage.process.slicing import Work, paced

_INLINE_PARSE_BYTES_MAX: Final = 32_767
"""The largest arguments that are parsed on the event loop. Longer ones are parsed in a thread."""
_MESSAGE_BYTES_MAX: Final = 32_767


@dataclass(frozen=True, slots=True)
class CallContext:
    """The broker's services and the client's session, for the handler of one call."""

    services: BrokerServices
    session: Session
    call: Call[Any, Any]
    validate_only: bool
    """Whether the call is a dry run.

    The audit log omits dry runs, so the handler must change nothing.
    """

    def check_authorized(self, access: RequiredAccess, name: str) -> None:
        """Raise the authorization error of the resource's type if the user lacks this right."""
        if not PermissionChecker(self.services.authorizer, self.session, access).covers(name):
            is_topic = access.resource is ResourceType.TOPIC
            raise ProtocolError(
                AUTHORIZATION_ERROR_CODES[access.resource],
                f"this needs the right {access.operation.name.title()} on "
                + (f"topic '{shown(name)}'" if is_topic else "the cluster"),
            )


@dataclass(frozen=True)
class CallHandler[ArgumentsT, ResultT]:
    """A call, and the function that serves it. The function reports failures as ProtocolError."""

    call: Call[ArgumentsT, ResultT]
    handle: Callable[[CallContext, ArgumentsT], Awaitable[ResultT]]


def _module_name_of(call: Call[Any, Any]) -> str:
    return f"broker.api.handlers.calls.{call.family}"


def handler_of(call: Call[Any, Any]) -> CallHandler[Any, Any]:
    """Return the handler of a call. Its module is imported on first use, for a faster start."""
    module = import_module(_module_name_of(call))
    handlers: Iterable[CallHandler[Any, Any]] = module.HANDLERS
    return next(handler for handler in handlers if handler.call is call)


async def serve(
    services: BrokerServices, session: Session, request: OttlaCallRequest
) -> OttlaCallResponse:
    """Serve a call, and return a response with the handler's result or error."""
    if (call := CALLS.get(request.name)) is None:
        return OttlaCallResponse(
            error_code=int(ErrorCode.UNSUPPORTED_VERSION),
            error_message=f"broker {services.node_id} has no call '{shown(request.name)}'",
            is_unknown=True,
        )
    try:
        result = await _run_handler(services, session, call, request)
        return OttlaCallResponse(result=await Work(partial(_encode_result, result)))
    except ProtocolError as error:
        code, message = error.code, error.message or ""
        is_pending = isinstance(error, CallPendingError)
    except OttlaError as error:  # the backup store or a mirror's source cluster has failed
        remedy = getattr(error, "remedy", None)
        message = f"{error}; {remedy}" if remedy else str(error)
        code, is_pending = ErrorCode.KAFKA_STORAGE_ERROR, False
    message = message.encode(errors="replace")[:_MESSAGE_BYTES_MAX].decode(errors="ignore")
    return OttlaCallResponse(error_code=int(code), error_message=message, is_pending=is_pending)


async def _run_handler(
    services: BrokerServices, session: Session, call: Call[Any, Any], request: OttlaCallRequest
) -> object:
    context = CallContext(services, session, call, request.validate_only)
    if (right := call.right_for(validate_only=request.validate_only)) is not None:
        context.check_authorized(RequiredAccess(right, ResourceType.CLUSTER), CLUSTER_NAME)
    parse = partial(_parse_arguments, call, request.arguments)
    is_short = len(request.arguments) <= _INLINE_PARSE_BYTES_MAX
    arguments = parse() if is_short else await compute_in_thread(parse)
    await import_in_thread(_module_name_of(call))
    return await handler_of(call).handle(context, arguments)


def _parse_arguments[ArgumentsT](call: Call[ArgumentsT, Any], text: bytes) -> ArgumentsT:
    try:
        if len(text) > call.arguments_bytes_max:
            raise ValueError(f"they have more than {call.arguments_bytes_max} bytes")
        return from_json(call.arguments, json.loads(text))
    except (ValueError, RecursionError, DecodeError) as error:
        # The message names only the action. If it contained the call's full name, released clients
        # would conclude that this broker lacks the call.
        message = f"the arguments of '{call.action}' are invalid: {error}"
        raise ProtocolError(ErrorCode.INVALID_REQUEST, message) from None


def _encode_result(result: object) -> bytes:
    return "".join(paced(json.JSONEncoder(default=as_json).iterencode(result))).encode()
