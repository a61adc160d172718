"""The states that the console shows for the nodes of the quorum."""

from broker.web.console.quorum import build_quorum_view
from ottla.client.model import QuorumDescription, QuorumReplica

NOW_MS = 1_000_000


def replica(node_id, *, lag, silent_ms):
    responded_ms = None if silent_ms is None else NOW_MS - silent_ms
    return QuorumReplica(node_id, None, None if lag is None else 90_000 - lag, lag, responded_ms, 0)


def test_a_dead_voter_without_lag_is_silent_and_an_observer_has_no_vote():
    voters = (
        replica(1, lag=0, silent_ms=60_000),
        replica(2, lag=0, silent_ms=0),
        replica(3, lag=50_000, silent_ms=10),
        replica(4, lag=None, silent_ms=None),
        replica(5, lag=0, silent_ms=3_000),
    )
    observers = (replica(6, lag=0, silent_ms=0),)
    quorum = build_quorum_view(QuorumDescription(2, 7, 90_000, voters, observers, {}))
    assert [(row.role, row.state) for row in quorum.rows] == [
        ("follower", "silent"),
        ("leader", "in sync"),
        ("follower", "behind"),
        ("follower", "silent"),
        ("follower", "behind"),
        ("observer", "in sync"),
    ]
    assert (quorum.responding, quorum.majority) == (3, 3)
