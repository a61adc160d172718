"""Lets the brokers of one ZooKeeper find each other. ZooKeeper stores none of their metadata.

Each running broker has an ephemeral node below CHROOT/ottla, with its `Member` as JSON. Nothing
there outlives the brokers, so ZooKeeper may keep or lose its data. Kafka's nodes are only read.
"""

from __future__ import annotations

import contextlib
import logging
import socket
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from broker.ports.addresses import Address, is_loopback, parse_address
from ottla.core.errors import ConfigError
from ottla_server.container.member import Member, Obstacle, accepts_connections

logger = logging.getLogger(__name__)

WAIT_SECONDS_MAX: Final = 40.0
"""How long to wait for ZooKeeper to start, and again for an obstacle to disappear.

A killed Kafka broker stays listed for 18 s.
"""
UNKNOWN_HOST_SECONDS_MAX: Final = 10.0
"""How long to wait for an unknown host name. A container's name resolves as soon as it starts."""
SESSION_SECONDS: Final = 6.0
FOUNDING_DELAY_SECONDS: Final = 2.0
"""Brokers that have data register in this time, so that an empty one joins them."""
PAUSE_SECONDS: Final = 0.5
REPORT_SECONDS: Final = 15.0
"""How long a second cluster must be listed before it is reported. A killed broker's entry expires
sooner.
"""


class Unavailable(Exception):
    """ZooKeeper does not respond, or refuses this client."""


class ZooKeeper:
    def __init__(self, connect: str) -> None:
        hosts, _, chroot = connect.partition("/")
        self._root = f"/{chroot}".rstrip("/")
        self._folder = f"{self._root}/ottla"
        self._client: Any = None
        self._own_node: str | None = None
        self.servers: list[Address] = []
        for host in map(str.strip, hosts.split(",")):
            with contextlib.suppress(ConfigError):
                self.servers.append(parse_address(host if ":" in host else f"{host}:2181", ""))

    def join(self, choose: Callable[[list[Member]], Member]) -> Member:
        """Register the member that `choose` returns for the running members.

        The waits for ZooKeeper and for an obstacle are bounded. Raises ConfigError if an obstacle
        lasts, or if ZooKeeper fails after it has listed other brokers.
        """
        began, connected, obstacle = time.monotonic(), None, None
        while True:
            try:
                with self._session():
                    connected = connected or time.monotonic()
                    self._refuse_kafka()
                    members, version = self._members()
                    member = choose(members)
                    may_found = time.monotonic() >= connected + FOUNDING_DELAY_SECONDS
                    if (members or may_found) and self._register(member, version):
                        return member
            except Obstacle as error:
                obstacle = error
            except Unavailable:
                if not connected and time.monotonic() >= began + self._patience_seconds():
                    raise
            if connected and time.monotonic() >= connected + WAIT_SECONDS_MAX:
                if obstacle is None:
                    raise Unavailable("it refuses requests, or the connection is unstable")
                raise ConfigError(f"zookeeper.connect: {obstacle}")
            time.sleep(PAUSE_SECONDS)

    def stay_registered(self, member: Member, learn: Callable[[list[Member]], Member]) -> None:
        """In the background, register again after each outage, and report a second cluster."""
        threading.Thread(target=self._watch, args=(member, learn), daemon=True).start()

    def _watch(self, member: Member, learn: Callable[[list[Member]], Member]) -> None:
        responded = agreed = time.monotonic()
        while True:
            with contextlib.suppress(Unavailable), self._session():
                members, version = self._members()
                if (learned := learn(members)) != member and self._own_node:
                    _result(self._client.set_async(self._own_node, learned.encode()))
                member, responded = learned, time.monotonic()
                if self._own_node is None:
                    self._register(member, version)
                others = [one.node_id for one in members if one.cluster_id != member.cluster_id]
                if not others:
                    agreed = responded
                elif responded >= agreed + REPORT_SECONDS:
                    agreed = responded
                    logger.error(
                        "the brokers %s use the same ZooKeeper, but are ANOTHER CLUSTER with other "
                        "records; copy what you need from one cluster, and start its brokers with "
                        "empty volumes while the other one runs",
                        sorted(others),
                    )
            is_gone = time.monotonic() > responded + 3 * WAIT_SECONDS_MAX
            time.sleep(REPORT_SECONDS if is_gone else 2 * PAUSE_SECONDS)

    def _patience_seconds(self) -> float:
        """Return how long to wait for ZooKeeper.

        There is no wait for loopback: Testcontainers names a ZooKeeper inside this container, which
        never starts.
        """
        remote = [server.host for server in self.servers if not is_loopback(server.host)]
        for host in remote:
            with contextlib.suppress(OSError, UnicodeError):
                socket.getaddrinfo(host, None)
                return WAIT_SECONDS_MAX
        return UNKNOWN_HOST_SECONDS_MAX if remote else 0.0

    @contextlib.contextmanager
    def _session(self) -> Iterator[None]:
        """Keep a session open, and end it after any failure.

        A ZooKeeper that has lost its data refuses earlier clients.
        """
        if self._client is None and not any(map(accepts_connections, self.servers)):
            raise Unavailable("it does not respond")
        from kazoo.client import KazooClient
        from kazoo.exceptions import KazooException
        from kazoo.handlers.threading import KazooTimeoutError

        logging.getLogger("kazoo").setLevel(logging.CRITICAL)
        try:
            if self._client is None:
                self._client = KazooClient(",".join(map(str, self.servers)), SESSION_SECONDS)
                self._client.start(SESSION_SECONDS)
                _result(self._client.ensure_path_async(self._folder))
            if self._own_node and not _result(self._client.exists_async(self._own_node)):
                self._own_node = None
            yield
        except (KazooException, KazooTimeoutError, OSError, ValueError) as error:
            client, self._client, self._own_node = self._client, None, None
            with contextlib.suppress(Exception):
                client.stop()
                client.close()
            raise Unavailable(type(error).__name__) from None

    def _refuse_kafka(self) -> None:
        path = f"{self._root}/brokers/ids"
        exists = _result(self._client.exists_async(path))
        if exists and exists.numChildren:
            raise Obstacle(
                "brokers of Apache Kafka are registered there, and Ottla cannot join them; replace "
                "the image of every broker, or append another path, as in zookeeper:2181/other"
            )

    def _members(self) -> tuple[list[Member], int]:
        """Return the other brokers, and the version that each registration increments."""
        from kazoo.exceptions import NoNodeError

        names, folder = _result(self._client.get_children_async(self._folder, include_data=True))
        members = []
        for path in {f"{self._folder}/{name}" for name in names} - {self._own_node}:
            with contextlib.suppress(NoNodeError):
                members.append(Member.decode(_result(self._client.get_async(path))[0]))
        return members, folder.version

    def _register(self, member: Member, version: int) -> bool:
        """Register the member. Returns False if another broker has registered since `version`."""
        both = self._client.transaction()
        both.set_data(self._folder, b"", version)
        both.create(f"{self._folder}/broker-", member.encode(), ephemeral=True, sequence=True)
        _, created = _result(both.commit_async())
        self._own_node = created if isinstance(created, str) else None
        return self._own_node is not None


def _result(call: Any) -> Any:
    return call.get(timeout=SESSION_SECONDS)
