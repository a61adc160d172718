"""Checks that a leader elected after a crash has all committed records.

A replica can be elected from outside the ISR if it is an *eligible leader replica* (ELR, KIP-966):
one that had all committed records when it left the ISR. If it has crashed since, it is *on
probation* until its log is compared with another replica's. No I/O.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import Enum
from typing import Final

WAIT_MS: Final = 10_000


class ProbationOutcome(Enum):
    OPEN = "open"
    DISPUTED = "disputed"
    """A follower that is not an eligible leader replica (ELR) has a longer log than the leader. The
    leader serves nobody until it can compare its log with an ELR's."""
    PASSED = "passed"
    FAILED = "failed"


@dataclass(slots=True)
class LeaderProbation:
    """Keeps a leader elected after a crash from serving until its log is shown to be complete.

    A replica stays eligible for election after a process crash, because the page cache keeps its
    records. But after a crash the broker does not know where the log should end, so a shortened
    file or an old disk snapshot looks complete. A leader with such a log would make healthy
    followers truncate.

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
    s (WAIT_MS) after the probation began. But if a waiting follower has a longer log than the
    leader, the wait has no limit: serving that follower would make it truncate records that may be
    committed.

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
    longer_log_follower_ids: set[int] = field(default_factory=set)

    def may_serve(self, now_ms: int) -> bool:
        """Whether readers and followers may use the leader's log."""
        if self.outcome is ProbationOutcome.OPEN:
            return now_ms - self.began_ms >= WAIT_MS
        return self.outcome is ProbationOutcome.PASSED

    def on_follower(
        self, follower_id: int, now_ms: int, *, is_longer: bool, dissents: bool
    ) -> None:
        """Update the outcome when a follower subscribes. `is_longer` means that the follower's log
        is longer than the leader's was at its election."""
        before = self.outcome
        if before in (ProbationOutcome.PASSED, ProbationOutcome.FAILED):
            return
        if dissents:
            self.longer_log_follower_ids.add(follower_id)
        if len(self.longer_log_follower_ids) > 1:
            self.outcome = ProbationOutcome.FAILED
        elif follower_id in self.replicas_to_compare and (is_longer or not dissents):
            self.outcome = ProbationOutcome.FAILED if is_longer else ProbationOutcome.PASSED
        elif is_longer:
            self.outcome = ProbationOutcome.DISPUTED
        elif self.may_serve(now_ms):
            self.outcome = ProbationOutcome.PASSED
        if self.outcome is not before:
            self.changed(self.outcome, follower_id)
