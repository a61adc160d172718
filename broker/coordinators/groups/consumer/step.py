"""Updates a consumer group for one heartbeat, or for one JoinGroup of a classic member.

1  compare the member's subscription        a change starts a new group epoch
2  compare the cluster's topics             a change starts a new group epoch
3  compute a target for the newest epoch    unless the group waits for more changes
4  compute the member's next state          with `reconcile`

A *target* is the set of partitions that the assignor chooses for a member. An *expression* is a
regular expression with which a member subscribes to topics. The `turn` argument collects the
records to append. Most requests change nothing, and read only the state of the one member.

`pregroup_by_topic` returns an equal set that is faster to encode. `paced` and
`yield_before_join_or_leave` let the event loop run during long work.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass
from functools import lru_cache, partial
from typing import Any, Final
from zlib import crc32

from broker.coordinators.groups.consumer.assignors import assign, choose_assignor
from broker.coordinators.groups.consumer.group import (
    ConsumerGroup,
    RegexMatches,
    subscribed_topic_names,
)
from broker.coordinators.groups.consumer.records import (
    CurrentAssignment,
    RegexRecord,
    ResolvedRegex,
    StoredMemberMetadata,
)
from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.group import pregroup_by_topic, yield_before_join_or_leave
from broker.coordinators.groups.modern.reconciliation import reconcile
from broker.coordinators.groups.modern.records import (
    NO_PARTITIONS,
    RECORD_BYTES_PER_PARTITION,
    RECORD_BYTES_PER_TOPIC,
    MemberState,
    StoredGroupEpoch,
    TopicPartitions,
)
from broker.coordinators.groups.settings import GroupSettings
from broker.coordinators.groups.stored import Record
from broker.coordinators.runtime.machine import DecisionEffects
from controller.decisions.expressions import compile_regex
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC
from storage.process.slicing import paced, sorted_with_pauses

REGEX_LENGTH_MAX: Final = 4_096


@dataclass(frozen=True, slots=True)
class MemberUpdate:
    """What a member has sent in one heartbeat or JoinGroup request."""

    member_id: str
    former_id: str | None
    """The former id of a static member that has returned under a new one."""
    subscriber: StoredMemberMetadata
    owned: TopicPartitions | None
    """The partitions that the member reports to use, or None if it reported none."""
    may_describe: Callable[[str], bool] | None = None
    """Returns whether the client may describe a topic, to resolve the group's expressions. It is
    None for a classic member, which has no expression. The group's expressions then keep their
    topics.
    """


def apply_member_update(
    group: ConsumerGroup,
    step: MemberUpdate,
    view: TopicsView,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
) -> CurrentAssignment:
    """Append the records for a member's request, and return the member's next state.

    Before anything is appended, this may raise INVALID_REQUEST if a record would be too large, or
    INVALID_REGULAR_EXPRESSION.
    """
    member_id = step.member_id
    stored_id = step.former_id or member_id
    former_subscriber = group.members.get(stored_id)
    current = group.current(stored_id)
    is_replaced = stored_id != member_id
    is_changed = (
        former_subscriber is None
        or former_subscriber.assignment_inputs != step.subscriber.assignment_inputs
    )
    if is_changed:
        yield_before_join_or_leave()
    targets: Mapping[str, TopicPartitions] = group.targets
    records: list[Record] = []
    # A static member has returned under a new id, and takes over the former id's partitions.
    if is_replaced:
        current = CurrentAssignment(0, 0, MemberState.STABLE, current.assigned, NO_PARTITIONS)
        renamed_targets = dict(targets)
        renamed_targets[member_id] = renamed_targets.pop(stored_id, frozenset())
        targets = renamed_targets
        records += group.member_tombstones([stored_id])
        records.append(group.target_assignment_record(member_id, renamed_targets[member_id]))
    if former_subscriber != step.subscriber or is_replaced:
        _check_subscription_size(step.subscriber, settings)
        records.append(group.member_record(member_id, step.subscriber))
    epoch, target_epoch = group.group_epoch, group.assignment_epoch
    now_ms = turn.moment.now_ms
    # A large group waits between assignments, so that one assignment covers a burst of changes.
    may_assign = not group.assignment_wait_ms(now_ms)
    is_regex_known = not step.subscriber.regex or step.subscriber.regex in group.regexes
    view_version, regexes_due_ms = group.view_version, group.regexes_due_ms
    # The topics must be checked again if the metadata changed, or if the expressions are due.
    is_outdated = view.version != view_version or (bool(group.regexes) and now_ms >= regexes_due_ms)
    if is_changed and not may_assign and is_regex_known:
        # The next assignment is delayed, so only the epoch is raised. The later request that
        # computes the assignment checks the topics once, for all members that have joined by then.
        records.append(group.next_epoch_record())
    elif is_changed or is_outdated or (may_assign and epoch > target_epoch):
        members = dict(group.members)
        members.pop(stored_id, None)
        members[member_id] = step.subscriber
        # Expressions are matched with the ACLs of the requesting client. A mere join does not match
        # the other members' expressions again, because a client with fewer permissions would remove
        # topics from them.
        refreshes_regexes = (is_outdated or not group.regexes) and step.may_describe is not None
        frozen_regexes = (
            ()
            if refreshes_regexes
            else {member.regex for m, member in members.items() if m != member_id}
        )
        regexes = _resolve_regexes(
            group, members, view, turn, settings, records, step.may_describe, frozen_regexes
        )
        metadata_hash = _metadata_hash(members, regexes, view)
        if is_changed or (metadata_hash != group.stored.metadata_hash and epoch == target_epoch):
            epoch += 1
        if (stored := StoredGroupEpoch(epoch, metadata_hash)) != group.stored:
            records.append(group.epoch_record(stored))
        if refreshes_regexes or not regexes:
            view_version = view.version
            regexes_due_ms = now_ms + settings.consumer_regex_refresh_interval_ms
        if may_assign and epoch > target_epoch:
            assignor = choose_assignor(members, settings.consumer_assignors)
            former_targets, target_epoch = targets, epoch
            targets = assign(assignor, members, regexes, former_targets, view)
            for other_id, target in targets.items():
                if target != former_targets.get(other_id):
                    _check_target_assignment_size(target, settings)
                    records.append(
                        group.target_assignment_record(other_id, pregroup_by_topic(target))
                    )
            records.append(group.target_epoch_record(epoch))
            group.delay_next_assignment(targets, settings.consumer_assignment_interval_ms)
    target = targets.get(member_id, NO_PARTITIONS)
    is_free = partial(group.is_free, stored_id)
    next_state = reconcile(current, target, target_epoch, step.owned, is_free)
    if is_replaced or next_state != group.current_assignments.get(member_id):
        next_state = CurrentAssignment(
            next_state.member_epoch,
            next_state.previous_epoch,
            next_state.state,
            pregroup_by_topic(next_state.assigned),
            pregroup_by_topic(next_state.pending_revocation),
        )
        records.append(group.current_assignment_record(member_id, next_state))
    turn.records += records
    group.view_version, group.regexes_due_ms = view_version, regexes_due_ms
    return next_state


def refresh_topic_metadata(
    group: ConsumerGroup, view: TopicsView, turn: DecisionEffects[Record], settings: GroupSettings
) -> int:
    """Return the group's epoch. A change of the subscribed topics starts a new one."""
    if view.version == group.view_version:
        return group.group_epoch
    records: list[Record] = []
    regexes = _resolve_regexes(
        group, group.members, view, turn, settings, records, None, group.regexes
    )
    metadata_hash = _metadata_hash(group.members, regexes, view)
    epoch = group.group_epoch
    if metadata_hash != group.stored.metadata_hash:
        epoch += 1
        records.append(group.epoch_record(StoredGroupEpoch(epoch, metadata_hash)))
    turn.records += records
    if not regexes:
        group.view_version = view.version
    return epoch


def _resolve_regexes(
    group: ConsumerGroup,
    members: Mapping[str, StoredMemberMetadata],
    view: TopicsView,
    turn: DecisionEffects[Record],
    settings: GroupSettings,
    records: list[Record],
    may_describe: Callable[[str], bool] | None,
    frozen_regexes: Container[str],
) -> Mapping[str, ResolvedRegex]:
    """Return the topics that match each expression in use, and append a record for each change.

    The expressions in `frozen_regexes` keep their topics. The others match only topics that the
    requesting client may describe. That result applies to all members, as in Kafka.
    """
    used = {member.regex for member in members.values() if member.regex}
    if not used and not group.regexes:
        return group.regexes
    regexes: dict[str, ResolvedRegex] = {}
    group.regex_matches = {r: matches for r, matches in group.regex_matches.items() if r in used}
    for regex in sorted(used):
        stored_regex = group.regexes.get(regex)
        if stored_regex is not None and regex in frozen_regexes:
            regexes[regex] = stored_regex
            continue
        topics = tuple(filter(may_describe, paced(_current_matches(group, regex, view))))
        if stored_regex is not None and stored_regex.topics == topics:
            regexes[regex] = stored_regex
            continue
        if sum(len(topic) + 2 for topic in topics) > settings.record_bytes_max:
            raise ProtocolError(
                ErrorCode.INVALID_REGULAR_EXPRESSION,
                f"the expression matches {len(topics)} topics, more than a record holds",
            )
        regexes[regex] = ResolvedRegex(topics, view.version, turn.moment.timestamp_ms)
        records.append(RegexRecord(group.group_id, regex, regexes[regex]))
    records += [RegexRecord(group.group_id, regex, None) for regex in group.regexes.keys() - used]
    return regexes


def _current_matches(group: ConsumerGroup, regex: str, view: TopicsView) -> list[str]:
    """Return the sorted topics that match `regex`. Only names that are new to it are matched."""
    history = [*view.topics] if view.name_history is None else view.name_history
    known = group.regex_matches.get(regex)
    if known is None or known.name_history is not history:
        known = RegexMatches(history, 0, ())
    new_names, names = history[known.checked_count :], known.names
    if new_matches := matching_topics(regex, new_names):
        names = tuple(sorted_with_pauses((*names, *new_matches)))
    group.regex_matches[regex] = RegexMatches(history, known.checked_count + len(new_names), names)
    return [name for name in paced(names) if name in view.topics]


def _metadata_hash(
    members: Mapping[str, StoredMemberMetadata],
    regexes: Mapping[str, ResolvedRegex],
    view: TopicsView,
) -> int:
    """Hash the ids and partition counts of all subscribed topics. The result is never 0."""
    names = sorted_with_pauses(subscribed_topic_names(members, regexes))
    text = ", ".join(repr((name, view.topics[name])) for name in names if name in view.topics)
    return crc32(f"[{text}]".encode()) + 1


def _check_subscription_size(subscriber: StoredMemberMetadata, settings: GroupSettings) -> None:
    size = sum(len(topic) + 2 for topic in subscriber.topics)
    if subscriber.classic is not None:
        size += sum(len(name) + len(data) for name, data in subscriber.classic.protocols)
    if 4 * size > settings.record_bytes_max:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"the subscription has {size} bytes, too many for a record"
        )


def _check_target_assignment_size(target: TopicPartitions, settings: GroupSettings) -> None:
    """Raise INVALID_REQUEST if twice the target's size does not fit in a record.

    A member's record contains both its assigned partitions and those that it must still revoke.
    """
    topics = {topic_id for topic_id, _ in paced(target)}
    size = len(target) * RECORD_BYTES_PER_PARTITION + len(topics) * RECORD_BYTES_PER_TOPIC
    if 2 * size > settings.record_bytes_max:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"{len(target)} partitions are too many for one member; subscribe to fewer topics",
        )


def check_regex(regex: str) -> None:
    """Raise INVALID_REGULAR_EXPRESSION if the expression is too long or invalid."""
    if len(regex) > REGEX_LENGTH_MAX:
        raise ProtocolError(
            ErrorCode.INVALID_REGULAR_EXPRESSION,
            f"the expression has {len(regex)} characters; {REGEX_LENGTH_MAX} are allowed",
        )
    _compile(regex)


def matching_topics(regex: str, names: Iterable[str]) -> tuple[str, ...]:
    """Return the names that match `regex`, sorted.

    The syntax is that of RE2, as in Kafka: it matches in linear time, without back references and
    look-around. An expression must match the whole name. `.*` includes internal topics, but no
    expression matches `__ottla_audit`.
    """
    pattern = _compile(regex)
    matches = (name for name in paced(names) if name != AUDIT_TOPIC and pattern.fullmatch(name))
    return tuple(sorted_with_pauses(matches))


@lru_cache(maxsize=256)
def _compile(regex: str) -> Any:
    try:
        return compile_regex(regex)
    except ValueError as error:
        raise ProtocolError(
            ErrorCode.INVALID_REGULAR_EXPRESSION, f"{regex!r} is not an RE2 expression: {error}"
        ) from None
