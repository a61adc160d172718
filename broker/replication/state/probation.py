"""The check of a leader that was elected after a crash."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from typing import Final

WAIT_MS: Final = 10_000


class Outcome(Enum):
    OPEN = "open"
    DISPUTED = "disputed"
    """A follower outside the ELR has a longer log than the leader."""
    PASSED = "passed"
    FAILED = "failed"


@dataclass(slots=True)
class Probation:
    """Keeps a leader elected after a crash from serving until its log is shown to be complete.

    A replica stays eligible after a process crash, because the page cache keeps its records. But
    its log end is not recorded, so a shortened file or an old disk snapshot looks complete. Such a
    leader would make healthy followers truncate.

    The other eligible leader replicas are the *witnesses*: each of them has all committed records.
    The first witness that subscribes decides (SAFETY.md, rule 2):

        its log is no longer than the leader's    the leader lacks nothing, and serves
        its log is longer                         the leader resigns, and a witness is elected

    The additional records may be uncommitted ones, so a leader that resigns keeps its log.

    Until a witness subscribes, readers and other followers wait, for WAIT_MS at most. A follower
    with a longer log waits without a limit, since it would truncate records that may be committed.
    Writes with acks=all need no guard: while there are eligible leader replicas, too few replicas
    are in sync.

    A probation covers one leader epoch. `changed` receives each new outcome and the follower's id.
    """

    leader_epoch: int
    witnesses: tuple[int, ...]
    began_ms: int
    changed: Callable[[Outcome, int], None]
    outcome: Outcome = Outcome.OPEN

    def may_serve(self, now_ms: int) -> bool:
        """Whether readers and followers may use the leader's log."""
        if self.outcome is Outcome.OPEN:
            return now_ms - self.began_ms >= WAIT_MS
        return self.outcome is Outcome.PASSED

    def on_follower(self, follower_id: int, now_ms: int, *, is_longer: bool) -> None:
        """Update the outcome on a SUBSCRIBE. `is_longer`: the follower has the longer log."""
        before = self.outcome
        if before in (Outcome.PASSED, Outcome.FAILED):
            return
        if follower_id in self.witnesses:
            self.outcome = Outcome.FAILED if is_longer else Outcome.PASSED
        elif is_longer:
            self.outcome = Outcome.DISPUTED
        elif self.may_serve(now_ms):
            self.outcome = Outcome.PASSED
        if self.outcome is not before:
            self.changed(self.outcome, follower_id)
