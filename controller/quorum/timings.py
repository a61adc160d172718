"""The timeouts and intervals of the quorum, and the sizes at which it takes a snapshot."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Timings:
    """The timings of the quorum.

    The defaults suit voters within one region. With a round trip of 300 ms it takes 2 to 6 s to
    elect a leader, because each election without a result makes the next one longer (elections.py).

    Election timeouts are well above the p99 of a journal sync while brokers write 150 MB/s to the
    same disk. A leader that hears from no majority for `leader_fallback_ms` steps down. It can
    therefore lead for that long after its successor was elected, which is why every call of a
    controller carries the term. Both timeouts grow where heartbeats are usually late.
    """

    election_min_ms: int = 300
    election_max_ms: int = 600
    gone_election_min_ms: int = 30  # if the leader's process has ended: the others need time to
    gone_election_max_ms: int = 130  # notice it too, and the range lets one voter ask first
    first_election_ms: int = 20  # in a new cluster: the others need time to connect in return
    first_election_step_ms: int = 100  # each further voter waits this much longer
    heartbeat_ms: int = 75  # election_min_ms must exceed three heartbeats
    leader_fallback_ms: int = 600
    dial_retry_ms: int = 200
    dial_timeout_ms: int = 5000  # longer than one attempt to connect
    snapshot_entries: int = 4096  # a snapshot is due after this many entries, or
    snapshot_bytes: int = 2 << 20  # after this many bytes of journal
    snapshot_retry_ms: int = 10_000
