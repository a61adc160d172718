"""A client that finds its brokers as real ones do.

It uses its bootstrap addresses only until the first Metadata response, and then knows only the
brokers of the latest response. It asks the same broker for metadata until that connection fails or
is closed. It never replaces a leader epoch with an older one.
"""

from __future__ import annotations

import itertools
from typing import Any, Final

from broker.api.handlers import find_coordinator, metadata
from broker.api.handlers.spec import HandlerSpec
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.find_coordinator_request import FindCoordinatorRequest
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from tests.simulation.clients import Client
from tests.simulation.lasting.settings import TOPIC

CALL_S: Final = 3.5
"""A request may wait for a confirmation for twice the brokers' patience."""


class NotServed(Exception):
    """One attempt has failed. The message says how."""


def check(code: int, what: str) -> None:
    if code:
        raise NotServed(f"{what}: {ErrorCode(code).name}")


class RoutingClient:
    def __init__(self, client: Client) -> None:
        self.process = client.process
        self.name = client.process.host
        self._client = client
        self._numbers = itertools.count()
        self._sessions: dict[str, Session] = {}
        self._leaders: dict[int, tuple[int, int]] = {}
        """The leader epoch and the leader of each partition."""
        self._hosts: list[str] = []
        """The known brokers. The first one is asked."""
        self._is_bootstrapped = False
        self.restart()

    def restart(self) -> None:
        """Forget everything, as a new process would."""
        for host in [*self._sessions]:
            self.disconnect(host)
        self._hosts = self._client.chance.sample(self._client.brokers, len(self._client.brokers))
        self._leaders.clear()
        self._is_bootstrapped = False

    def disconnect(self, host: str) -> None:
        self._sessions.pop(host, None)

    async def send(self, host: str, spec: HandlerSpec, version: int, request: Any) -> Any:
        """Return the response. Raises NotServed if there is none."""
        session = self._sessions.get(host) or self._connect(host)
        message = (session, spec, version, request)
        response = await self._client.call(host, "request", message, CALL_S)
        if response is None:
            self._on_closed(host, session)
            raise NotServed(f"{spec.api_key.name}: no response from {host}")
        return response

    def _connect(self, host: str) -> Session:
        number = next(self._numbers)
        session = self._sessions[host] = Session(f"{self.name}/{number}", "PLAINTEXT")
        session.client_software = "ottla-python/simulated"
        session.number = number
        session.end = lambda *_: self._on_closed(host, session)
        session.has_client_disconnected = lambda: self._sessions.get(host) is not session
        return session

    def _on_closed(self, host: str, session: Session) -> None:
        if self._sessions.get(host) is session:
            self.turn_away(host)

    def turn_away(self, host: str) -> None:
        """Ask the other brokers first from now on."""
        self.disconnect(host)
        self._hosts.sort(key=lambda known: known == host)

    async def describe(self, host: str, names: list[str]) -> Any:
        topics = [MetadataRequestTopic(name=name) for name in names]
        request = MetadataRequest(topics, allow_auto_topic_creation=False)
        return await self.send(host, metadata.HANDLER, 12, request)

    async def refresh(self) -> Any:
        """Update the metadata. As in the Python clients, the first request names no topic."""
        if not self._is_bootstrapped:
            self._learn(await self.describe(self._hosts[0], []))
        return self._learn(await self.describe(self._hosts[0], [TOPIC]))

    def _learn(self, response: Any) -> Any:
        if listed := [broker.host for broker in response.brokers]:
            kept = [host for host in self._hosts if host in listed]
            self._hosts = kept + [host for host in listed if host not in kept]
            self._is_bootstrapped = True
        for topic in response.topics:
            for partition in topic.partitions:
                known_epoch, _ = self._leaders.get(partition.partition_index, (-1, -1))
                if partition.leader_epoch >= known_epoch:
                    leader = (partition.leader_epoch, partition.leader_id)
                    self._leaders[partition.partition_index] = leader
        return response

    async def leader(self, index: int) -> str:
        if index not in self._leaders:
            await self.refresh()
        _, leader_id = self._leaders.get(index, (-1, -1))
        if f"b{leader_id}" not in self._hosts:
            raise NotServed(f"Metadata: the leader is {leader_id}, the brokers are {self._hosts}")
        return f"b{leader_id}"

    async def coordinator(self, key: str, key_type: int) -> str:
        if not self._is_bootstrapped:
            await self.refresh()
        host, request = self._hosts[0], FindCoordinatorRequest(key, key_type)
        response = await self.send(host, find_coordinator.HANDLER, 3, request)
        check(response.error_code, f"FindCoordinator at {host}")
        return response.host
