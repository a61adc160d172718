"""Build the response to a refused request, and add refusals to the response of a handler.

If the ACLs deny a part of a request, such as some of its topics, the handler receives only the
rest. The errors of the refused part are added at the end of the handler's response.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any, NoReturn, cast

from broker.api.handlers.spec import CloseConnection, HandlerSpec, Reply, Response
from broker.api.network.needs import AnyRequest
from broker.coordinators.runtime.responses import respond_when_done
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import api_spec
from ottla.protocol.message import Message


def error_response(
    spec: HandlerSpec, request: AnyRequest, version: int, code: ErrorCode, message: str | None
) -> Message:
    """Return the response that reports one error for all of `request`.

    Raises CloseConnection if the API's response has no field for such an error.
    """
    if spec.fail is not None:
        return spec.fail(request, version, code, message)
    response = api_spec(spec.api_key).response_type()
    if not hasattr(response, "error_code"):
        raise CloseConnection(f"{spec.api_key.name} failed with {code.name}: {message or ''}")
    response.error_code = int(code)
    if message is not None and hasattr(response, "error_message"):
        response.error_message = message
    return response


def add_refusals_to_response(
    reply: Reply[Response], refusals: Sequence[Message]
) -> Reply[Response]:
    """Append the list entries of `refusals`, which are error responses of the same API, to the
    handler's response. If `reply` is an awaitable, the result is an awaitable too.
    """
    if isinstance(reply, Coroutine):
        return _await_and_merge(reply, refusals)
    if isinstance(reply, asyncio.Future):
        return respond_when_done(reply, partial(_merge_refusals, refusals=refusals), _raise)
    return _merge_refusals(cast(Response, reply), refusals)


async def _await_and_merge(
    reply: Coroutine[Any, Any, Response], refusals: Sequence[Message]
) -> Response:
    return _merge_refusals(await reply, refusals)


def _merge_refusals(reply: Response, refusals: Sequence[Message]) -> Response:
    if reply is None:
        # The client expects no response, so only the end of the connection can report the error.
        raise CloseConnection(
            "a part of a request was refused, and the client expects no response that reports it"
        )
    for refusal in refusals:
        for field in dataclasses.fields(cast(Any, refusal)):
            entries = getattr(refusal, field.name)
            if isinstance(entries, list) and entries:
                setattr(reply, field.name, [*(getattr(reply, field.name) or ()), *entries])
    return reply


def _raise(code: ErrorCode, message: str | None) -> NoReturn:
    raise ProtocolError(code, message)
