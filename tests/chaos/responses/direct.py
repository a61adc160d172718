"""A connection to one broker that follows no metadata, and is opened again after a failure."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import TypeVar

from ottla.client.connections.connection import Connection
from ottla.client.options import ClientOptions
from ottla.core.addresses import Address
from ottla.core.errors import OttlaError
from ottla.protocol.api import ApiKey
from ottla.protocol.message import Message
from tests.chaos.responses.history import ProbeHistory

CONNECT_MS = 1_000
R = TypeVar("R", bound=Message)


class DirectConnection:
    """Used by one thread. It records in `history` when the broker's port refuses it."""

    def __init__(
        self, broker_id: int, address: str, history: ProbeHistory, *, timeout_ms: int
    ) -> None:
        self.broker_id = broker_id
        host, _, port = address.rpartition(":")
        self._address = Address(host, int(port))
        self._history = history
        self._options = ClientOptions(
            client_id="prober", request_timeout_ms=timeout_ms, connect_timeout_ms=CONNECT_MS
        )
        self._connection: Connection | None = None

    def connect(self) -> bool:
        """Return whether the connection is open."""
        if self._connection is None:
            try:
                self._connection = Connection.open(self._address, self._options)
            except OttlaError as error:
                if isinstance(error.__cause__, ConnectionRefusedError):
                    self._history.refusals.append((self.broker_id, time.monotonic()))
        return self._connection is not None

    def request(self, key: ApiKey, requests: Sequence[Message], response_type: type[R]) -> list[R]:
        """Send all requests at once. Return the responses that arrive before a failure."""
        responses: list[R] = []
        if (connection := self._connection) is not None:
            try:
                for pending in [connection.send(key, request) for request in requests]:
                    responses.append(connection.receive(pending, response_type))
            except OttlaError:
                self.close()
        return responses

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None
