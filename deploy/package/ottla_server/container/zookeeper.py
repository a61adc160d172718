"""Lets the brokers of one ZooKeeper find each other. ZooKeeper stores none of their metadata.

    CHROOT/ottla                  persistent  a `Member` that names the cluster's voters
    CHROOT/ottla/broker-N         ephemeral   the `Member` of a running broker
    CHROOT/ottla-empty/broker-N   ephemeral   the id of an empty broker that waits, or null

All values are JSON. The persistent node keeps an emptied broker from forming a second cluster while
the others are stopped. If ZooKeeper loses it, a running broker writes it again. Kafka's nodes are
only read.
"""

from __future__ import annotations

import contextlib
import json
import logging
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Final

from broker.ports.addresses import Address, is_loopback, parse_address
from ottla.core.errors import ConfigError
from ottla_server.container.member import CannotJoin, Member, accepts_connections, awaited_brokers

logger = logging.getLogger(__name__)

WAIT_SECONDS_MAX: Final = 40.0
"""How long to wait for ZooKeeper to start, and again for an obstacle to disappear.

A killed Kafka broker stays listed for 18 s.
"""
STOPPED_BROKERS_WAIT_SECONDS_MAX: Final = 3600.0
"""How long an empty broker waits for the stopped brokers of its cluster."""
UNKNOWN_HOST_SECONDS_MAX: Final = 10.0
"""How long to wait for an unknown host name. A container's name resolves as soon as it starts."""
SESSION_SECONDS: Final = 6.0
NEW_CLUSTER_DELAY_SECONDS: Final = 2.0
"""Brokers that have data register in this time, so that an empty one joins them."""
POLL_SECONDS: Final = 0.5
REPORT_SECONDS: Final = 15.0
"""How long a second cluster must be listed before it is reported. A killed broker's entry expires
sooner.
"""


class Unavailable(Exception):
    """ZooKeeper does not respond, or refuses this client."""


@dataclass(frozen=True, slots=True)
class _Registrations:
    members: list[Member]
    """The other running brokers."""
    recorded: Member | None
    """The cluster that has last run here."""
    version: int
    """Each registration and each change of `recorded` increments the version."""

    def cluster_to_record(self, member: Member) -> Member | None:
        """Return the cluster to record while `member` runs."""
        recorded = self.recorded
        if not member.voters or any(peer.cluster_id != member.cluster_id for peer in self.members):
            return recorded
        if recorded is None or recorded.cluster_id != member.cluster_id:
            return member
        is_known = member.voters.keys() <= recorded.voters.keys()
        return recorded if is_known else member.with_voters_from([recorded])


class ZooKeeper:
    def __init__(self, connect: str) -> None:
        hosts, _, chroot = connect.partition("/")
        self._root = f"/{chroot}".rstrip("/")
        self._folder = f"{self._root}/ottla"
        self._client: Any = None
        self._own_znode: str | None = None
        self._empty_broker_znode: str | None = None
        self.servers: list[Address] = []
        for host in map(str.strip, hosts.split(",")):
            with contextlib.suppress(ConfigError):
                self.servers.append(parse_address(host if ":" in host else f"{host}:2181", ""))

    def join(self, choose: Callable[[list[Member]], Member], node_id: int | None) -> Member:
        """Register the member that `choose` returns for the running members.

        `node_id` is the configured id of this broker, which has no data. If the recorded cluster is
        stopped, the broker waits until one of its brokers runs, or until all of them are empty.

        All waits are bounded. Raises ConfigError if an obstacle lasts, or if ZooKeeper fails after
        it has listed other brokers.
        """
        began_at, connected_at, obstacle = time.monotonic(), None, None
        recorded, stopped_ids, report_at = None, None, began_at
        while True:
            try:
                with self._session():
                    connected_at = connected_at or time.monotonic()
                    self._check_no_kafka_brokers()
                    listing = self._read_registrations()
                    recorded, delay = listing.recorded or recorded, NEW_CLUSTER_DELAY_SECONDS
                    stopped_ids = None
                    if recorded and not listing.members:
                        others = self._other_empty_brokers(node_id)
                        stopped_ids = awaited_brokers(recorded, [node_id, *others])
                        # A broker that has just restarted is listed twice until its session ends.
                        delay += SESSION_SECONDS if others else 0
                    member = choose(listing.members)
                    may_create_cluster = (
                        not stopped_ids and time.monotonic() >= connected_at + delay
                    )
                    if (listing.members or may_create_cluster) and self._register(member, listing):
                        return member
            except CannotJoin as error:
                obstacle = error
            except Unavailable:
                if not connected_at and time.monotonic() >= began_at + self._connect_wait_seconds():
                    raise
            if stopped_ids:
                connected_at = time.monotonic()
                obstacle = CannotJoin(
                    f"this broker has no data, and the stopped brokers {stopped_ids} may have its "
                    "cluster's records; start them. If their data is gone for good, restart all "
                    "brokers with an empty ZooKeeper, or with a new path, as in zookeeper:2181/new"
                )
                if connected_at >= began_at + STOPPED_BROKERS_WAIT_SECONDS_MAX:
                    raise ConfigError(f"zookeeper.connect: {obstacle}")
                if connected_at >= report_at:
                    report_at = connected_at + REPORT_SECONDS
                    sys.stderr.write(f"note: waiting, because {obstacle}\n")
            elif connected_at and time.monotonic() >= connected_at + WAIT_SECONDS_MAX:
                if obstacle is None:
                    raise Unavailable("it refuses requests, or the connection is unstable")
                raise ConfigError(f"zookeeper.connect: {obstacle}")
            time.sleep(POLL_SECONDS)

    def stay_registered(self, member: Member, learn: Callable[[list[Member]], Member]) -> None:
        """In the background, register again after each outage, and report a second cluster."""
        threading.Thread(target=self._watch, args=(member, learn), daemon=True).start()

    def _watch(self, member: Member, learn: Callable[[list[Member]], Member]) -> None:
        responded_at = single_cluster_at = time.monotonic()
        while True:
            with contextlib.suppress(Unavailable), self._session():
                listing = self._read_registrations()
                members = listing.members
                if (learned := learn(members)) != member and self._own_znode:
                    _wait_for_result(self._client.set_async(self._own_znode, learned.encode()))
                member, responded_at = learned, time.monotonic()
                if self._own_znode is None:
                    self._register(member, listing)
                elif (record := listing.cluster_to_record(member)) and record != listing.recorded:
                    change = self._client.transaction()
                    change.set_data(self._folder, record.encode(), listing.version)
                    _wait_for_result(
                        change.commit_async()
                    )  # after a conflict, the next round repeats it
                foreign_ids = [
                    peer.node_id for peer in members if peer.cluster_id != member.cluster_id
                ]
                if not foreign_ids:
                    single_cluster_at = responded_at
                elif responded_at >= single_cluster_at + REPORT_SECONDS:
                    single_cluster_at = responded_at
                    logger.error(
                        "the brokers %s use the same ZooKeeper, but are ANOTHER CLUSTER with other "
                        "records; copy what you need from one cluster, and start its brokers with "
                        "empty volumes while the other one runs",
                        sorted(foreign_ids),
                    )
            is_gone = time.monotonic() > responded_at + 3 * WAIT_SECONDS_MAX
            time.sleep(REPORT_SECONDS if is_gone else 2 * POLL_SECONDS)

    def _connect_wait_seconds(self) -> float:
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
                _wait_for_result(self._client.ensure_path_async(self._folder))
            if self._own_znode and not _wait_for_result(self._client.exists_async(self._own_znode)):
                self._own_znode = None
            yield
        except (KazooException, KazooTimeoutError, OSError, ValueError) as error:
            client, self._client = self._client, None
            self._own_znode = self._empty_broker_znode = None
            with contextlib.suppress(Exception):
                client.stop()
                client.close()
            raise Unavailable(type(error).__name__) from None

    def _check_no_kafka_brokers(self) -> None:
        path = f"{self._root}/brokers/ids"
        exists = _wait_for_result(self._client.exists_async(path))
        if exists and exists.numChildren:
            raise CannotJoin(
                "brokers of Apache Kafka are registered there, and Ottla cannot join them; replace "
                "the image of every broker, or append another path, as in zookeeper:2181/other"
            )

    def _read_registrations(self) -> _Registrations:
        # Read the version first, so that any later registration makes it outdated.
        record, folder = _wait_for_result(self._client.get_async(self._folder))
        members = [*map(Member.decode, self._children(self._folder, but=self._own_znode))]
        return _Registrations(members, Member.decode(record) if record else None, folder.version)

    def _other_empty_brokers(self, node_id: int | None) -> list[int | None]:
        """List this broker as empty, and return the configured ids of the other empty brokers."""
        folder = f"{self._folder}-empty"
        if not (
            self._empty_broker_znode
            and _wait_for_result(self._client.exists_async(self._empty_broker_znode))
        ):
            value = json.dumps(node_id).encode()
            self._empty_broker_znode = _wait_for_result(
                self._client.create_async(
                    f"{folder}/broker-", value, ephemeral=True, sequence=True, makepath=True
                )
            )
        return [*map(json.loads, self._children(folder, but=self._empty_broker_znode))]

    def _children(self, folder: str, *, but: str | None) -> Iterator[bytes]:
        from kazoo.exceptions import NoNodeError

        names = _wait_for_result(self._client.get_children_async(folder))
        for path in {f"{folder}/{name}" for name in names} - {but}:
            with contextlib.suppress(NoNodeError):
                yield _wait_for_result(self._client.get_async(path))[0]

    def _register(self, member: Member, listing: _Registrations) -> bool:
        """Register the member. Returns False if the listing is outdated."""
        record, change = listing.cluster_to_record(member), self._client.transaction()
        change.set_data(self._folder, record.encode() if record else b"", listing.version)
        change.create(f"{self._folder}/broker-", member.encode(), ephemeral=True, sequence=True)
        if self._empty_broker_znode:
            change.delete(self._empty_broker_znode)
        created = _wait_for_result(change.commit_async())[1]
        if isinstance(created, str):
            self._own_znode, self._empty_broker_znode = created, None
        return self._own_znode is not None


def _wait_for_result(call: Any) -> Any:
    return call.get(timeout=SESSION_SECONDS)
