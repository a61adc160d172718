"""The interface of the server, as the parts of a connection use it.

The *host* of a connection is the `Server` in listener.py. Its *accounts* count the memory of
requests in flight against limits (accounts.py).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from typing import Any, Protocol

from broker.api.network.accounts import NodeInFlightBudget
from broker.api.network.buffer_pool import BufferPool
from broker.api.network.client_log import ClientFailureLog
from broker.api.network.dispatch import Dispatcher
from broker.api.network.limits import NetworkLimits
from broker.api.network.socket_buffers import SocketBuffers
from broker.api.network.unsent import UnsentResponses
from ottla.core.clock import Clock


class ConnectionServer(Protocol):
    """The server, with the resources that all its connections share."""

    @property
    def limits(self) -> NetworkLimits: ...
    @property
    def dispatcher(self) -> Dispatcher: ...
    @property
    def pool(self) -> BufferPool: ...
    @property
    def account(self) -> NodeInFlightBudget: ...
    @property
    def unsent(self) -> UnsentResponses: ...
    @property
    def socket_buffers(self) -> SocketBuffers: ...
    @property
    def guests(self) -> NodeInFlightBudget:
        """The account of clients that have not authenticated."""
        ...

    @property
    def clock(self) -> Clock: ...
    @property
    def executor(self) -> Executor: ...
    @property
    def client_log(self) -> ClientFailureLog: ...

    @property
    def admits(self) -> Callable[[str], bool]:
        """A function that returns whether a principal from a client certificate may connect."""
        ...

    def start_task(self, reply: Coroutine[Any, Any, Any]) -> asyncio.Future[Any] | None:
        """Run a handler's coroutine as a task of the server.

        Returns None if the server is closing.
        """
        ...
