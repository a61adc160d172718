"""Injects errors and delays into a broker's Kafka requests, on a test's command.

A *fault* is one such order of the test. Only the APIs that have a fault are intercepted. A fault's
`HitCounter` is shared by all nodes, and limits how many requests the fault affects.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Coroutine, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext, Response
from broker.api.network.dispatch import Dispatcher
from broker.node.testing.controlled import ControlledNode
from broker.node.testing.failures import InterceptedRequest, failing_handler
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.tools.local.control import EXEMPT_CLIENT_ID, HitCounter


class ResponseDelay:
    """Delays responses by `seconds`, from the moment at which each is ready.

    The handler has run by then. Appends therefore keep their order, and the handler never reads a
    request buffer that the connection has reused. The connection sends its responses in order, and
    limits how many may wait.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._delayed: dict[asyncio.Future[Any], asyncio.Future[Any]] = {}

    def hold(self, response: Reply[Response]) -> Awaitable[Response]:
        """Return an awaitable that delivers the handler's response after the delay.

        When a connection is lost, it cancels a reply that is a future, but lets a coroutine finish.
        The result is therefore a coroutine only if `response` is one.
        """
        if isinstance(response, Coroutine):
            return self._delay_coroutine(response)
        loop = asyncio.get_running_loop()
        if isinstance(response, asyncio.Future):
            ready = response
        else:
            ready = loop.create_future()
            ready.set_result(response)
        delayed = loop.create_future()
        delayed.add_done_callback(lambda _: ready.cancel())
        ready.add_done_callback(partial(self._start_timer, delayed))
        return delayed

    def end(self) -> None:
        """Release all responses at once."""
        self._seconds = 0
        for delayed, ready in self._delayed.items():
            _release(delayed, ready)

    async def _delay_coroutine(self, response: Coroutine[Any, Any, Response]) -> Response:
        return await self.hold(asyncio.ensure_future(response))

    def _start_timer(self, delayed: asyncio.Future[Any], ready: asyncio.Future[Any]) -> None:
        if ready.cancelled():
            delayed.cancel()
            return
        # Mark any error as retrieved, so that asyncio does not log it if the client leaves.
        ready.exception()
        timer = delayed.get_loop().call_later(self._seconds, _release, delayed, ready)
        self._delayed[delayed] = ready
        delayed.add_done_callback(self._delayed.pop)
        delayed.add_done_callback(lambda _: timer.cancel())


def _release(delayed: asyncio.Future[Any], ready: asyncio.Future[Any]) -> None:
    if delayed.done():
        return
    if (error := ready.exception()) is not None:
        delayed.set_exception(error)
    else:
        delayed.set_result(ready.result())


def request_faults(node: ControlledNode, faults: Sequence[Mapping[str, Any]]) -> None:
    """Replace the request faults by `faults`.

    Each has an `id`, an `api`, an `error` or `seconds`, and optionally a `node`, a `topic` and
    `times`.
    """
    own_faults = [
        fault for fault in faults if fault.get("node") in (None, node.parts.settings.node_id)
    ]
    node.call_when_broker_runs(
        lambda broker: node.state(_create_request_faults).apply(
            own_faults, broker.server.dispatcher
        )
    )


def _create_request_faults(node: ControlledNode) -> RequestFaults:
    return RequestFaults(node.folder)


@dataclass(frozen=True, slots=True)
class _RequestFaultRule:
    """One fault of the test. Without a `topic`, it applies to all requests of its API."""

    api_key: int
    topic: str | None
    counter: HitCounter
    effect: ErrorCode | ResponseDelay


class RequestFaults:
    """Applies a test's faults.

    A request gets the oldest matching error, and the oldest matching delay.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._rules: dict[int, _RequestFaultRule] = {}

    def apply(self, faults: Sequence[Mapping[str, Any]], dispatcher: Dispatcher) -> None:
        """Replace the faults.

        Those that stay keep their state, and ended delays release their responses.
        """
        ended = self._rules
        self._rules = {
            fault["id"]: ended.pop(fault["id"], self._build_rule(fault)) for fault in faults
        }
        for rule in ended.values():
            if isinstance(rule.effect, ResponseDelay):
                rule.effect.end()
        dispatcher.router.intercept({rule.api_key for rule in self._rules.values()}, self._serve)

    def _build_rule(self, fault: Mapping[str, Any]) -> _RequestFaultRule:
        return _RequestFaultRule(
            fault["api"],
            fault.get("topic"),
            HitCounter(self._folder, fault["id"], fault.get("times")),
            ErrorCode(fault["error"]) if "error" in fault else ResponseDelay(fault["seconds"]),
        )

    def _serve(
        self, spec: HandlerSpec, services: BrokerServices, context: RequestContext, body: Any
    ) -> Reply[Response]:
        request = InterceptedRequest(spec, services, context, body)
        if context.client_id == EXEMPT_CLIENT_ID:
            return request.handle()
        rules = [rule for rule in self._rules.values() if rule.api_key == spec.api_key]
        delay = _matching_delay(rules, request) if request.expects_response else None
        if delay is None:
            return _respond(rules, request)
        try:
            return delay.hold(_respond(rules, request))
        except ProtocolError as error:
            return delay.hold(request.error_response(error.code, error.message))


def _matching_delay(
    rules: Sequence[_RequestFaultRule], request: InterceptedRequest
) -> ResponseDelay | None:
    """Return the first delay that applies to the request and has hits left, and count the hit."""
    for rule in rules:
        if (
            isinstance(rule.effect, ResponseDelay)
            and (rule.topic is None or request.topics(rule.topic))
            and rule.counter.take()
        ):
            return rule.effect
    return None


def _respond(rules: Sequence[_RequestFaultRule], request: InterceptedRequest) -> Reply[Response]:
    """Serve the request, with the first error that applies to it and has hits left."""
    for rule in rules:
        if isinstance(rule.effect, ErrorCode):
            fail = failing_handler(request, rule.effect, rule.topic)
            if fail is not None and rule.counter.take():
                return fail()
    return request.handle()
