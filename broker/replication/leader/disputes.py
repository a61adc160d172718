"""Decides whether a leader overrules a follower whose last batch differs (SAFETY rule 49).

If the batches differ, the follower sets its log aside. But if the leader has crashed too, its own
batch may be the foreign one. While that leader is alone in the ISR, nothing shows which log is
right. The follower then keeps its log and waits, and the leader keeps serving. The wait ends when
another follower joins the ISR, or an operator removes one of the two folders.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named

if TYPE_CHECKING:
    from broker.replication.partition import Partition


def check_may_overrule(leader: Partition, follower_id: int, offset: int) -> None:
    """Check that the leader's batch at `offset` counts as right, although the follower's differs.

    Raises NOT_LEADER_OR_FOLLOWER if it does not, so that the follower asks again later.
    """
    serving = leader.serving
    if serving.has_unchecked_tail and offset < serving.opened_end_offset and len(leader.isr) == 1:
        serving.disputing = leader.leader_epoch, follower_id
        raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the leader's tail is unchecked too")


def dispute_problems(replicas: Iterable[Partition]) -> Iterator[Problem]:
    """Yield a problem if followers wait because nothing shows whose last batch is right."""
    names = [
        f"{replica.topic}-{replica.index} (broker {disputing[1]})"
        for replica in replicas
        if (disputing := replica.serving.disputing) is not None
        and disputing[0] == replica.leader_epoch
        and len(replica.isr) == 1
    ]
    if names:
        yield Problem(
            ProblemKind.LOG_SET_ASIDE,
            f"{named('partition', names)} with a follower that waits, because its last batch "
            "differs from this leader's, and both brokers have crashed",
            "start the brokers of the other replicas. If there are none, compare the two folders "
            "with 'ottla log verify --compare --verbose FOLDER REPLICA'. Stop the broker with the "
            "wrong one, move that folder out of its log directory, and start the broker. If that "
            "was this broker, 'ottla leader elect --unclean' then elects the follower",
        )
