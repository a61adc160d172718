"""Gives a partition on a drained broker the empty replica that an unclean election needs.

A drain or removal adds a new replica also to a partition without a leader, and `ottla leader elect
--unclean` can then elect it. If the topic allows unclean elections, the controller adds none,
because the empty replica would lead before anybody has accepted the loss. The command accepts the
loss, so it adds the replica itself.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from ottla.cli.moves.cluster_layout import layout_of
lazy from ottla.client import Admin


def targets_with_empty_replica(
    admin: Admin, partitions: Collection[tuple[str, int]]
) -> dict[tuple[str, int], tuple[int, ...]]:
    """Return target replicas in which a live broker replaces one that is being emptied.

    A partition is left out if it has a leader, is being reassigned, has no replica on such a
    broker, or if no broker can receive it.
    """
    goals = admin.move_status().goals if partitions and admin.has_goals() else ()
    emptied = {
        status.goal.broker_id
        for status in goals
        if status.state == "active" and status.goal.kind in ("drain", "remove")
    }
    if not emptied:
        return {}
    layout, wanted = layout_of(admin), set(partitions)
    receivers = {*layout.live_ids} - layout.drained - layout.cordoned
    counts = Counter(b for place in layout.partitions() for b in place.replicas)
    targets = {}
    for topic in layout.topics:
        for partition in topic.partitions:
            key, replicas = (topic.name, partition.index), partition.replicas
            if key not in wanted or key in layout.ongoing or partition.leader_id is not None:
                continue
            leaving = [b for b in replicas if b in emptied]
            if leaving and (candidates := sorted(receivers.difference(replicas))):
                receiver = min(candidates, key=counts.__getitem__)
                counts[receiver] += 1
                targets[key] = tuple(receiver if b == leaving[0] else b for b in replicas)
    return targets
