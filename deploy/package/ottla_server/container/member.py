"""A broker that has found its cluster through ZooKeeper, and the settings that follow from that.

The first broker is the only voter of a new quorum. Each later broker names the known voters and
itself, so `controller.quorum.auto.join.enable` adds it to that quorum.
"""

from __future__ import annotations

import contextlib
import json
import random
import socket
from dataclasses import asdict, dataclass, replace
from typing import Final

from broker.ports.addresses import Address
from controller.quorum.voter_set import VOTERS_MAX
from ottla.core.identifiers import random_uuid, uuid_text

FIRST_GENERATED_ID: Final = 1001
"""The first generated broker id, as in Kafka."""
CONNECT_SECONDS_MAX: Final = 2.0
_STATIC_QUORUM_ADVICE: Final = "set the same controller.quorum.voters on all brokers"


class CannotJoin(Exception):
    """A broker cannot join. This may be temporary, since a stopped broker is listed for some
    seconds.
    """


@dataclass(frozen=True, slots=True)
class Voter:
    host: str
    internal_port: int
    raft_port: int

    @property
    def internal(self) -> Address:
        return Address(self.host, self.internal_port)

    @property
    def raft(self) -> Address:
        return Address(self.host, self.raft_port)


@dataclass(frozen=True, slots=True)
class Member:
    cluster_id: str
    node_id: int
    voters: dict[int, Voter]
    """All voters that this broker has seen, including itself. Empty if it accepts no other nodes.
    """

    def encode(self) -> bytes:
        return json.dumps(asdict(self)).encode()

    @classmethod
    def decode(cls, data: bytes) -> Member:
        """Decode a member from JSON. Raises ValueError if `data` is damaged."""
        try:
            fields = json.loads(data)
            voters = {int(node_id): Voter(**voter) for node_id, voter in fields["voters"].items()}
            return cls(str(fields["cluster_id"]), int(fields["node_id"]), voters)
        except (AttributeError, KeyError, TypeError) as error:
            raise ValueError(error) from None

    def with_voters_from(self, members: list[Member]) -> Member:
        """Add the voters of the same cluster. Each broker knows its own address best."""
        peers = [member for member in (*members, self) if member.cluster_id == self.cluster_id]
        reported_by_peers = {
            node_id: voter for peer in peers for node_id, voter in peer.voters.items()
        }
        self_reported = {peer.node_id: peer.voters[peer.node_id] for peer in peers if peer.voters}
        return replace(self, voters=reported_by_peers | self_reported)

    def settings(self) -> dict[str, str]:
        own_voter, voters = self.voters[self.node_id], sorted(self.voters.items())
        wildcard_host = "::" if ":" in own_voter.host else "0.0.0.0"
        return {
            "cluster.id": self.cluster_id,
            "process.roles": "broker,controller",
            "internal.listener": str(Address(wildcard_host, own_voter.internal_port)),
            "advertised.internal.listener": str(own_voter.internal),
            "raft.listener": str(Address(wildcard_host, own_voter.raft_port)),
            "controller.quorum.voters": ",".join(f"{n}@{voter.raft}" for n, voter in voters),
            "controller.quorum.bootstrap.servers": ",".join(str(v.internal) for _, v in voters),
        }


def new_member(node_id: int | None, own: Voter | None, members: list[Member]) -> Member:
    """Return a broker without data, in the cluster of the running `members` or in a new one."""
    known_voters = members[0].with_voters_from(members).voters if members else {}
    if node_id is None:  # a recreated container replaces itself
        unused = max(FIRST_GENERATED_ID - 1, *known_voters, 0) + 1
        node_id = next(
            (voter_id for voter_id, voter in known_voters.items() if voter == own), unused
        )
    voters = {node_id: own} if own else {}
    if not members:
        return Member(uuid_text(random_uuid(random.SystemRandom())), node_id, voters)
    if any(member.node_id == node_id for member in members):
        raise CannotJoin(f"a running broker has the id {node_id} too; change broker.id")
    if len({member.cluster_id for member in members}) > 1:
        raise CannotJoin("the brokers there are several clusters; stop all clusters but one")
    if own is None or not known_voters:
        raise CannotJoin(
            f"broker {members[0].node_id} runs there, but it or this broker accepts no other nodes "
            "(it began without ZooKeeper, listens on loopback, or needs TLS or SASL between "
            f"brokers); {_STATIC_QUORUM_ADVICE}"
        )
    if len(known_voters | voters) > VOTERS_MAX:
        raise CannotJoin(
            f"at most {VOTERS_MAX} brokers can find each other there; {_STATIC_QUORUM_ADVICE}"
        )
    addresses = [known_voters[member.node_id].internal for member in members]
    if not any(map(accepts_connections, addresses)):
        raise CannotJoin(
            f"the brokers there do not respond at {', '.join(map(str, addresses))}; put all "
            f"brokers into one network, or {_STATIC_QUORUM_ADVICE}"
        )
    return Member(members[0].cluster_id, node_id, known_voters | voters)


def awaited_brokers(recorded: Member, empty_ids: list[int | None]) -> list[int]:
    """Return the brokers of a stopped cluster that may still have its data.

    `empty_ids` are the configured ids of the brokers that have started without data. A recreated
    container may have another address, so the brokers without an id are only counted.
    """
    awaited = recorded.voters.keys() - {*empty_ids}
    generated = {node_id for node_id in awaited if node_id >= FIRST_GENERATED_ID}
    return sorted(awaited - generated if len(generated) <= empty_ids.count(None) else awaited)


def accepts_connections(address: Address) -> bool:
    with contextlib.suppress(OSError, UnicodeError):
        socket.create_connection(address, CONNECT_SECONDS_MAX).close()
        return True
    return False
