"""The Raft quorum of the controllers, as the page of the brokers shows it."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from broker.web.clients import LocalBrokerFirstCluster, NodeAdmin
from broker.web.user_request import UserRequest
from ottla.client.errors import DeadlineError
from ottla.client.model import QuorumDescription, QuorumReplica
from ottla.core.health.definitions import is_voter_absent
from ottla.core.health.ok_to_stop import VOTER_LAG_MAX, VOTER_SILENT_MS_MAX

DESCRIBE_QUORUM_TIMEOUT_MS: Final = 2_000
"""How long the page waits for the quorum's state. Without a leader, a broker would delay its
response for ten seconds.
"""


@dataclass(frozen=True, slots=True)
class QuorumRow:
    """A voter or an observer. `silent_ms` is None if it has never responded to this leader."""

    replica: QuorumReplica
    role: str
    """The node's role: leader, follower or observer."""
    address: str | None
    silent_ms: int | None

    @property
    def state(self) -> str:
        """Return "in sync", "behind" or "silent".

        The thresholds are those that `ottla doctor` and the check before a node's stop use.
        """
        if is_voter_absent(self.silent_ms):
            return "silent"
        lag = self.replica.lag
        is_late = (self.silent_ms or 0) > VOTER_SILENT_MS_MAX
        return "behind" if is_late or lag is None or lag > VOTER_LAG_MAX else "in sync"


@dataclass(frozen=True, slots=True)
class Quorum:
    """The quorum as its leader sees it. A commit needs `majority` of the voters."""

    description: QuorumDescription
    rows: list[QuorumRow]
    responding: int
    majority: int


def describe_quorum(user: UserRequest) -> Quorum | None:
    """Ask the leader for the state of the quorum. Returns None if no leader responds in time."""
    options = replace(
        user.options,
        timeout_ms=DESCRIBE_QUORUM_TIMEOUT_MS,
        request_timeout_ms=DESCRIBE_QUORUM_TIMEOUT_MS,
    )
    try:
        with NodeAdmin(LocalBrokerFirstCluster(options)) as admin:
            return build_quorum_view(admin.describe_quorum())
    except DeadlineError:
        return None


def build_quorum_view(description: QuorumDescription) -> Quorum:
    """Build the rows of the quorum.

    A node's silence is measured against the most recent response of any voter, so it does not
    depend on this machine's clock.
    """
    now_ms = max(voter.last_fetch_timestamp_ms or 0 for voter in description.voters)

    def row_of(replica: QuorumReplica, role: str) -> QuorumRow:
        responded_ms = replica.last_fetch_timestamp_ms
        return QuorumRow(
            replica,
            "leader" if replica.node_id == description.leader_id else role,
            description.listeners.get(replica.node_id, {}).get("RAFT"),
            None if responded_ms is None else max(now_ms - responded_ms, 0),
        )

    voters = [row_of(voter, "follower") for voter in description.voters]
    observers = [row_of(observer, "observer") for observer in description.observers]
    return Quorum(
        description,
        voters + observers,
        responding=sum(voter.state != "silent" for voter in voters),
        majority=len(voters) // 2 + 1,
    )
