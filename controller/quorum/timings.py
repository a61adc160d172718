"""The timeouts and intervals of the controllers' Raft quorum, and when it takes a snapshot."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Timings:
    """The timings of the quorum.

    The defaults suit voters within one region. With a round trip of 300 ms it takes 2 to 6 s to
    elect a leader, because each election without a result makes the next one longer (elections.py).

    Election timeouts are well above the p99 of a Raft log sync while brokers write 150 MB/s to the
    same disk. A leader that hears from no majority for `check_quorum_timeout_ms` steps down. Until
    then it may act as the leader although a new one was elected. Every request of a controller
    therefore carries the term, so that a stale leader can be recognized. Both timeouts grow where
    heartbeats are usually late.
    """

    election_min_ms: int = 300
    election_max_ms: int = 600
    # The shorter election timeout that applies if the leader's process is known to have ended. The
    # minimum gives the other voters time to notice that too.
    dead_leader_election_min_ms: int = 30
    dead_leader_election_max_ms: int = 130  # the random range lets one voter ask for votes first
    # The wait before a new cluster's first election, in which the other voters connect back.
    first_election_ms: int = 20
    first_election_step_ms: int = 100  # added to that wait for each voter with a lower id
    heartbeat_ms: int = 75  # election_min_ms must exceed three heartbeats
    check_quorum_timeout_ms: int = 600
    dial_retry_ms: int = 200
    dial_timeout_ms: int = 5000  # longer than one attempt to connect
    entries_between_snapshots: int = 4096  # a snapshot is due after this many entries
    snapshot_bytes: int = 2 << 20  # a snapshot is also due after this many bytes of log
    snapshot_retry_ms: int = 10_000
