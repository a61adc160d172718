"""Checks that a leader elected after a crash has all committed records.

A replica can be elected from outside the ISR if it is an *eligible leader replica* (ELR, KIP-966):
one that had all committed records when it left the ISR. If it has crashed since, it is *on
probation* until its log is compared with another replica's. No I/O.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from typing import Final, NamedTuple

WAIT_MS: Final = 10_000


class ProbationOutcome(Enum):
    OPEN = "open"
    DISPUTED = "disputed"
    """A follower that is not an eligible leader replica (ELR) may have committed records that the
    leader lacks. The leader serves nobody until an ELR subscribes, or it has handed over."""
    PASSED = "passed"
    FAILED = "failed"


class LongerLog(NamedTuple):
    """A follower's log that ends after the leader's. The greater of two such logs is the newer."""

    last_epoch: int
    log_end_offset: int
    extends_leader_log: bool | None
    """Whether it has all records of the leader's log, or None if that is unknown."""


@dataclass(slots=True)
class LeaderProbation:
    """Keeps a leader elected after a crash from serving until its log is shown to be complete.

    A replica stays eligible for election after a process crash, because the page cache keeps its
    records. It also stays eligible after a power cut, if it has synced them. But after a crash the
    broker does not know where the log should end, so a shortened file or an old disk snapshot looks
    complete. A leader with such a log would make healthy followers truncate.

    The other eligible leader replicas are the *witnesses*: each of them has all committed records.
    The leader compares its log with that of the first witness that subscribes (asks to replicate),
    as tests/SAFETY.md, rule 2 requires:

    - If the witness's log is longer than the leader's, the leader *resigns*: it gives up
      leadership, and a witness is elected.
    - Otherwise the leader lacks nothing, and starts to serve.

    A follower *dissents* if its leader epochs match but its last batch does not. One of the two
    logs then ends in a batch that does not belong to the partition's history. If two followers
    dissent, the leader resigns. If only the witness dissents, the leader waits as if the witness
    were absent.

    A leader that resigns keeps its log. The log may be intact, since the witness's extra records
    may be uncommitted.

    Until a witness subscribes, consumers and other followers wait. The leader serves them anyway 10
    s (WAIT_MS) after the probation began. A waiting follower may have a longer log than the leader:

    - If that log extends the leader's, its last records may be committed. After the wait, the
      leader resigns in favour of that follower (`should_hand_over_to`, rule 69).
    - If it differs from the leader's, its last records were never committed, since a damaged log
      only lacks its end. After the wait, the follower truncates them.
    - If neither is known, as below `metadata.version` 32, the wait has no limit.

    The wait costs acks=all producers nothing. Their writes already fail, because a partition has
    eligible leader replicas only while its ISR is too small.

    A probation covers one leader epoch. When a follower's subscription changes `outcome`, the
    callback `changed(outcome, follower_id)` runs.
    """

    leader_epoch: int
    replicas_to_compare: tuple[int, ...]
    began_ms: int
    changed: Callable[[ProbationOutcome, int], None]
    outcome: ProbationOutcome = ProbationOutcome.OPEN
    dissenting_follower_ids: set[int] = field(default_factory=set)
    longer_logs: dict[int, LongerLog] = field(default_factory=dict)
    """The longer logs that may have committed records, by follower."""

    def may_serve(self, now_ms: int) -> bool:
        """Whether readers and followers may use the leader's log."""
        if self.outcome is ProbationOutcome.OPEN:
            return now_ms - self.began_ms >= WAIT_MS
        return self.outcome is ProbationOutcome.PASSED

    def should_hand_over_to(self, follower_id: int, now_ms: int) -> bool:
        """Whether the wait is over, and this follower has the newest log that extends the
        leader's.
        """
        longer = self.longer_logs.get(follower_id)
        return (
            self.outcome is ProbationOutcome.DISPUTED
            and now_ms - self.began_ms >= WAIT_MS
            and longer is not None
            and all(log.extends_leader_log for log in self.longer_logs.values())
            and longer == max(self.longer_logs.values())
        )

    def on_follower(
        self, follower_id: int, now_ms: int, *, longer: LongerLog | None, dissents: bool
    ) -> None:
        """Update the outcome when a follower subscribes. `longer` is set if the follower's log is
        longer than the leader's was at its election."""
        before = self.outcome
        if before in (ProbationOutcome.PASSED, ProbationOutcome.FAILED):
            return
        if dissents:
            self.dissenting_follower_ids.add(follower_id)
        self.longer_logs.pop(follower_id, None)
        if longer is not None and longer.extends_leader_log is not False:
            self.longer_logs[follower_id] = longer
        if len(self.dissenting_follower_ids) > 1:
            self.outcome = ProbationOutcome.FAILED
        elif follower_id in self.replicas_to_compare and (longer or not dissents):
            self.outcome = ProbationOutcome.FAILED if longer else ProbationOutcome.PASSED
        elif self.longer_logs:
            self.outcome = ProbationOutcome.DISPUTED
        elif now_ms - self.began_ms >= WAIT_MS:
            self.outcome = ProbationOutcome.PASSED
        if self.outcome is not before:
            self.changed(self.outcome, follower_id)
