"""Decides whose log is right if a follower's last batch differs from the leader's (SAFETY rule 49).

After a crash, the end of a log may contain a batch that does not belong to it, so a follower
compares its last batch with the leader's. If they differ, the leader normally *overrules* the
follower, which renames its log out of use and copies the leader's.

But if the leader has crashed too, the leader's batch may be the wrong one. While that leader is
alone in the ISR, nothing shows which log is right. The follower then keeps its log and waits, and
the leader keeps serving. The wait ends when another follower joins the ISR, or an operator removes
one of the two folders.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from controller.metadata.state import ClusterState
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind, named
from ottla.core.health.remedies import start_brokers_step
from ottla.core.health.steps import Action, manual_step
lazy from broker.replication.partition import Partition


def check_leader_batch_is_trusted(leader: Partition, follower_id: int, offset: int) -> None:
    """Check that the leader's batch at `offset` can be trusted, although the follower's differs.

    Raises NOT_LEADER_OR_FOLLOWER if it cannot, so that the follower asks again later.
    """
    serving = leader.serving
    if serving.has_unchecked_tail and offset < serving.opened_end_offset and len(leader.isr) == 1:
        serving.disputing_follower = leader.leader_epoch, follower_id
        raise ProtocolError(ErrorCode.NOT_LEADER_OR_FOLLOWER, "the leader's tail is unchecked too")


def last_batch_mismatch_problems(
    replicas: Iterable[Partition], state: ClusterState
) -> Iterator[Problem]:
    """Yield a problem if followers wait because nothing shows whose last batch is right."""
    followers = {
        replica: disputing[1]
        for replica in replicas
        if (disputing := replica.serving.disputing_follower) is not None
        and disputing[0] == replica.leader_epoch
        and len(replica.isr) == 1
    }
    if not followers:
        return
    names = [
        f"{leader.topic}-{leader.index} (broker {follower})"
        for leader, follower in followers.items()
    ]
    down = {
        broker_id
        for leader, follower_id in followers.items()
        if (topic := state.topics.get(leader.topic_id)) is not None
        for broker_id in topic.partitions[leader.index].replicas
        if broker_id != follower_id and not state.is_active(broker_id)
    }
    compare = manual_step(
        Action.INVESTIGATE,
        "compare the two folders, and move the wrong one away, as 'A follower waits after two "
        "crashes' in docs/operate/recovery.md describes",
    )
    yield Problem.with_steps(
        ProblemKind.LOG_SET_ASIDE,
        f"{named('partition', names)} with a follower that waits, because its last batch "
        "differs from this leader's, and both brokers have crashed",
        *(
            [start_brokers_step(down), compare.only_if("if that is impossible")]
            if down
            else [compare]
        ),
    )
