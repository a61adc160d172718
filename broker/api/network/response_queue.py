"""The requests of one connection that wait for their own response, or for earlier responses.

Kafka's protocol sends responses in the order of their requests. Each waiting request is an
`Exchange`, and is counted in an *account*, which limits the requests and bytes in flight for one
user or address (accounts.py).
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Coroutine
from typing import Final

from broker.api.handlers.spec import CloseConnection
from broker.api.network import order
from broker.api.network.connection_account import ConnectionMemoryReservation
from broker.api.network.exchange import Exchange, ExchangeReply
from broker.api.network.framing import API_KEY_STRUCT
from broker.api.network.host import ConnectionServer
from broker.api.network.send_buffer import SendBuffer

_MEMORY_BYTES_PER_REQUEST: Final = 2 * 1024
"""The estimated size of the objects of a waiting request."""
_UNCOUNTED_REQUEST_BYTES_MAX: Final = 4 * 1024
"""A request of up to this size is not counted in any account while it waits alone. The limit of
connections bounds the memory of such requests.
"""


class ResponseQueue:
    """Keeps the responses of a connection in the order of their requests.

    It owns a *slot* for each waiting request, and counts the request in its owner's account.
    `on_response` is called when a waiting request has its response. `on_failure` receives the error
    if a response cannot be sent.
    """

    __slots__ = (
        "_account",
        "_counted_bytes",
        "_host",
        "_on_failure",
        "_on_response",
        "_send_buffer",
        "slots",
    )

    def __init__(
        self,
        host: ConnectionServer,
        account: ConnectionMemoryReservation,
        send_buffer: SendBuffer,
        *,
        on_response: Callable[[Exchange], None],
        on_failure: Callable[[Exception, str], None],
    ) -> None:
        self._host = host
        self._account = account
        self._send_buffer = send_buffer
        self._on_response = on_response
        self._on_failure = on_failure
        self._counted_bytes = 0
        self.slots: deque[Exchange] = deque()
        """The waiting requests, oldest first. Only this class changes them."""

    @property
    def unaccounted_request_bytes(self) -> int:
        """The size of the waiting request that is in no account, or 0."""
        is_uncounted = self.slots and self.slots[0].account is None
        return self.slots[0].request_bytes if is_uncounted else 0

    @property
    def memory_bytes(self) -> int:
        """The estimated memory of the waiting requests."""
        return self._counted_bytes + len(self.slots) * _MEMORY_BYTES_PER_REQUEST

    def has_capacity_for_request(self) -> bool:
        """Return whether the limits allow one more request. At least one request must already be
        waiting.
        """
        # A second request is about to wait, so the first must be counted too.
        if self.slots[0].account is None:
            self._add_to_account(self.slots[0])
        limits, account = self._host.limits, self._account
        if (
            len(self.slots) >= limits.connection_requests_max
            or self._counted_bytes >= limits.connection_bytes_max
        ):
            return False
        if not account.owner.has_capacity():
            account.wait_for_capacity(account.owner)
            return False
        return True

    def may_begin_concurrently(self, view: memoryview, start: int) -> bool:
        """Return whether the request at `start` may overlap the waiting requests.

        If it may not, and the last waiting request is a Fetch, that Fetch may be told to respond at
        once (order.py).
        """
        waiting = self.slots[-1]
        earlier = waiting.route.api_entry.spec.api_key
        (later,) = API_KEY_STRUCT.unpack_from(view, start)
        if order.may_run_concurrently(earlier, later):
            return True
        if order.ends_earlier_long_poll(earlier, later):
            waiting.expire_fetch_wait()
        return False

    def add(self, exchange: Exchange, request_bytes: int) -> None:
        """Add a slot for a request that waits for its response, or only for earlier responses."""
        if not exchange.is_done and (awaitable := exchange.reply) is not None:
            if not isinstance(awaitable, asyncio.Future):
                awaitable = self._start(awaitable)
            elif exchange.route.api_entry.spec.borrows_receive_buffer:
                exchange.request = None  # else a waiting produce would keep a large buffer
            exchange.wait_for(awaitable)
        exchange.on_done = self._on_response
        exchange.request_bytes = request_bytes
        if self.slots or request_bytes > _UNCOUNTED_REQUEST_BYTES_MAX:
            self._add_to_account(exchange)
        self.slots.append(exchange)

    def send_ready(self) -> None:
        """Send the responses up to the first one that is not ready.

        Do not call this while the connection is dispatching requests (`Connection._serve`).
        """
        send_buffer, slots = self._send_buffer, self.slots
        transport = send_buffer.transport
        try:
            while slots and slots[0].is_done and transport and not transport.is_closing():
                exchange = slots.popleft()
                if exchange.account is not None:
                    self._counted_bytes -= exchange.request_bytes
                    _remove_from_account(exchange)
                send_buffer.append(exchange, in_round=False)
        except Exception as error:
            self.discard()
            self._on_failure(error, "sending a response failed")
        send_buffer.flush()

    def expire_fetch_waits(self) -> None:
        """Let each Fetch that waits for records respond at once."""
        for exchange in tuple(self.slots):
            if not exchange.is_done:
                exchange.expire_fetch_wait()

    def discard(self) -> None:
        """Discard the waiting responses: the peer is gone, or an earlier response has failed."""
        slots, self.slots = self.slots, deque()
        self._counted_bytes = 0
        for exchange in slots:
            exchange.on_done = _remove_from_account
            if exchange.is_done:
                _remove_from_account(exchange)
            else:
                exchange.cancel()

    def _add_to_account(self, exchange: Exchange) -> None:
        account = exchange.account = self._account.owner
        account.enter(exchange.request_bytes)
        self._counted_bytes += exchange.request_bytes

    def _start(self, awaitable: Awaitable[ExchangeReply]) -> asyncio.Future[ExchangeReply]:
        if not isinstance(awaitable, Coroutine):
            return asyncio.ensure_future(awaitable)
        task = self._host.start_task(awaitable)
        if task is None:
            raise CloseConnection("the node is shutting down")
        return task


def _remove_from_account(exchange: Exchange) -> None:
    if exchange.account is not None:
        exchange.account.leave(exchange.request_bytes)
