"""Fails and delays requests. Only APIs that have a fault are intercepted."""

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
from broker.node.testing.failures import Request, failing_handler
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.tools.local.control import EXEMPT_CLIENT_ID, HitCounter


class ResponseDelay:
    """Delays responses by `seconds`, from the moment at which each is ready.

    The handler has run by then. Appends therefore keep their order, and no borrowed buffer is used
    later. The connection sends its responses in order, and limits how many may wait.
    """

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._delayed: dict[asyncio.Future[Any], asyncio.Future[Any]] = {}

    def hold(self, response: Reply[Response]) -> Awaitable[Response]:
        """Return an awaitable that delivers the handler's response after the delay.

        A lost connection treats the delayed reply like the original: it cancels a future, and lets
        a coroutine finish.
        """
        if isinstance(response, Coroutine):
            return self._delay_coroutine(response)
        loop = asyncio.get_running_loop()
        if isinstance(response, asyncio.Future):
            ready = response
        else:
            ready = loop.create_future()
            ready.set_result(response)
        late = loop.create_future()
        late.add_done_callback(lambda _: ready.cancel())
        ready.add_done_callback(partial(self._start_timer, late))
        return late

    def end(self) -> None:
        """Release all responses at once."""
        self._seconds = 0
        for late, ready in self._delayed.items():
            _release(late, ready)

    async def _delay_coroutine(self, response: Coroutine[Any, Any, Response]) -> Response:
        return await self.hold(asyncio.ensure_future(response))

    def _start_timer(self, late: asyncio.Future[Any], ready: asyncio.Future[Any]) -> None:
        if ready.cancelled():
            late.cancel()
            return
        ready.exception()  # retrieved, so that asyncio does not log it if the client leaves
        timer = late.get_loop().call_later(self._seconds, _release, late, ready)
        self._delayed[late] = ready
        late.add_done_callback(self._delayed.pop)
        late.add_done_callback(lambda _: timer.cancel())


def _release(late: asyncio.Future[Any], ready: asyncio.Future[Any]) -> None:
    if late.done():
        return
    if (error := ready.exception()) is not None:
        late.set_exception(error)
    else:
        late.set_result(ready.result())


def request_faults(node: ControlledNode, faults: Sequence[Mapping[str, Any]]) -> None:
    """Apply exactly these faults. Each has an `id`, an `api`, an `error` or `seconds`, and
    optionally a `node`, a `topic` and `times`."""
    own_faults = [
        fault for fault in faults if fault.get("node") in (None, node.parts.settings.node_id)
    ]
    node.with_broker(
        lambda broker: node.state(_create_request_faults).apply(
            own_faults, broker.server.dispatcher
        )
    )


def _create_request_faults(node: ControlledNode) -> RequestFaults:
    return RequestFaults(node.folder)


@dataclass(frozen=True, slots=True)
class _Rule:
    api_key: int
    topic: str | None
    counter: HitCounter
    effect: ErrorCode | ResponseDelay


class RequestFaults:
    """Applies a test's faults. A request receives the oldest matching error and delay."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._rules: dict[int, _Rule] = {}

    def apply(self, faults: Sequence[Mapping[str, Any]], dispatcher: Dispatcher) -> None:
        ended = self._rules
        self._rules = {
            fault["id"]: ended.pop(fault["id"], self._build_rule(fault)) for fault in faults
        }
        for rule in ended.values():
            if isinstance(rule.effect, ResponseDelay):
                rule.effect.end()
        dispatcher.router.intercept({rule.api_key for rule in self._rules.values()}, self._serve)

    def _build_rule(self, fault: Mapping[str, Any]) -> _Rule:
        return _Rule(
            fault["api"],
            fault.get("topic"),
            HitCounter(self._folder, fault["id"], fault.get("times")),
            ErrorCode(fault["error"]) if "error" in fault else ResponseDelay(fault["seconds"]),
        )

    def _serve(
        self, spec: HandlerSpec, services: BrokerServices, context: RequestContext, body: Any
    ) -> Reply[Response]:
        request = Request(spec, services, context, body)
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


def _matching_delay(rules: Sequence[_Rule], request: Request) -> ResponseDelay | None:
    for rule in rules:
        if (
            isinstance(rule.effect, ResponseDelay)
            and (rule.topic is None or request.topics(rule.topic))
            and rule.counter.take()
        ):
            return rule.effect
    return None


def _respond(rules: Sequence[_Rule], request: Request) -> Reply[Response]:
    for rule in rules:
        if isinstance(rule.effect, ErrorCode):
            fail = failing_handler(request, rule.effect, rule.topic)
            if fail is not None and rule.counter.take():
                return fail()
    return request.handle()
