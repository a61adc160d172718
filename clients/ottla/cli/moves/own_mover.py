"""Plans and throttles partition reassignments (*moves*) in the command's own process.

Normally the command submits a *goal*, such as "drain broker 3", and the controller plans and
throttles the moves. Apache Kafka cannot do that, and neither can Ottla below `metadata.version` 29.
For those clusters, the command plans with the topics that its user may describe, and throttles with
Kafka's settings (move_throttle.py).
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from ottla.cli.moves.cluster_layout import (
    ClusterLayout,
    check_all_topics_visible,
    layout_of,
    plan_for,
)
from ottla.cli.moves.move_throttle import MoveThrottle
from ottla.cli.moves.plan_output import plan_json, show_plan
from ottla.cli.terminal.output import note, print_json, say
from ottla.client.inspection.demotion import set_flag
from ottla.core.configs.broker_configs import DRAINED
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
from ottla.core.reassignment.planner import Change, Wishes, changes_to

if TYPE_CHECKING:
    from ottla.client.admin import Admin
    from ottla.core.reassignment.plan_file import Targets
    from ottla.core.reassignment.progress import Copying


def check_targets(admin: Admin, targets: Targets) -> None:
    """Raise ConfigError if a target refers to an unknown partition or an unregistered broker.

    The cluster would reject only that partition's move, and would still start the other moves.
    """
    topics = admin.describe_topics(sorted({topic for topic, _ in targets}))
    partitions = {
        (topic.name, partition.index): partition
        for topic in topics
        for partition in topic.partitions
    }
    # Older releases of Kafka do not list brokers that are down, so a partition's current replicas
    # are accepted too.
    registered_ids = {broker.broker_id for broker in admin.describe_cluster().brokers}
    for (topic, index), target in sorted(targets.items()):
        if (topic, index) not in partitions:
            raise ConfigError(f"there is no partition {topic}-{index}")
        if unknown_ids := set(target).difference(registered_ids, partitions[topic, index].replicas):
            raise ConfigError(f"{topic}-{index}: broker {min(unknown_ids)} is not registered")


def plan_changes(admin: Admin, targets: Targets) -> list[Change]:
    """Return the changes that lead from the current replicas to `targets`, after checking them."""
    changes = changes_to(layout_of(admin).partitions({topic for topic, _ in targets}), targets)
    check_targets(admin, targets)
    return changes


@contextlib.contextmanager
def moves(
    admin: Admin, targets: Targets, copying: Sequence[Copying], rate: int | None
) -> Iterator[None]:
    """Set the throttle and start the moves. Remove the throttle when the `with` block ends
    normally.

    The caller waits for the moves inside the block.
    """
    check_targets(admin, targets)
    ongoing_targets = {
        (reassignment.topic, reassignment.index): reassignment.target
        for reassignment in admin.list_reassignments()
    }
    targets_to_submit = {
        move.key: targets[move.key]
        for move in copying
        if ongoing_targets.get(move.key) != targets[move.key]
    }
    throttle = MoveThrottle(admin, targets)
    if rate is not None:
        throttle.begin(copying, rate)
    try:
        if targets_to_submit:
            admin.alter_reassignments(targets_to_submit)
    except ProtocolError:
        throttle.end()
        raise
    try:
        yield
    except KeyboardInterrupt:
        if rate is not None:
            note("The throttle stays in the settings. If the moves end first, run 'ottla doctor'.")
        raise
    throttle.end()


def plan_drain_or_fill(
    admin: Admin, broker_id: int, *, is_drain: bool, dry_run: bool, json_output: bool
) -> Targets:
    """Plan the drain or fill of a broker, print the plan, and return each partition's target
    replicas.

    The result includes moves off or onto the broker that are already running. Unless `dry_run` is
    true, this also sets or clears the broker's drained flag.
    """
    layout = layout_of(admin)
    check_all_topics_visible(admin, layout, [broker_id] if is_drain else layout.live_ids)
    changes = _plan_drain_or_fill(layout, broker_id, is_drain=is_drain)
    if not dry_run and is_drain != (broker_id in layout.drained):
        _set_drained(admin, broker_id, drained=is_drain)
        # Read the layout again, because replicas may have been placed before the flag changed.
        before, layout = layout, layout_of(admin)
        if (layout.topics, layout.ongoing) != (before.topics, before.ongoing):
            changes = _plan_drain_or_fill(layout, broker_id, is_drain=is_drain)
    targets = {
        key: reassignment.target
        for key, reassignment in layout.ongoing.items()
        if broker_id in (reassignment.removing if is_drain else reassignment.adding)
    }
    if json_output and dry_run:
        print_json(plan_json(changes))
    if not json_output and targets:
        say(f"{len(targets)} partitions are moving already.")
    if not json_output and (changes or not targets):
        show_plan(changes)
    return targets | {(change.topic, change.index): change.after for change in changes}


def _plan_drain_or_fill(layout: ClusterLayout, broker_id: int, *, is_drain: bool) -> list[Change]:
    live, this_broker = frozenset(layout.live_ids), frozenset({broker_id})
    if is_drain:
        return plan_for(layout, (), live - this_broker, Wishes(keep=True))
    return plan_for(
        replace(layout, drained=layout.drained - this_broker),
        (),
        live | this_broker,
        Wishes(fill=this_broker),
    )


def _set_drained(admin: Admin, broker_id: int, *, drained: bool) -> None:
    """Set or clear a broker's drained flag, and only warn if that is refused.

    The flag keeps new replicas off the broker. An older cluster lacks it, and a user without the
    AlterConfigs permission cannot set it. The moves work in both cases.
    """
    try:
        set_flag(admin, broker_id, DRAINED, is_set=drained)
    except ProtocolError as error:
        if error.code in (ErrorCode.INVALID_REQUEST, ErrorCode.CLUSTER_AUTHORIZATION_FAILED):
            note(f"The setting {DRAINED.name} of broker {broker_id} is not changed: {error}")
        elif error.code is not ErrorCode.BROKER_ID_NOT_REGISTERED:
            raise
