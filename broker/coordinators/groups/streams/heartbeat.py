"""Decides the heartbeat of a member that joins a streams group or stays in it.

1  check the member                         only this step may fail
2  take the first member's topology
3  compare member, topics and settings      a change starts a new group epoch
4  compute a target for the newest epoch    unless the group waits for more changes
5  compute the member's next state

A member's *target* is the set of tasks that the assignor chose for it. The steps append records to
a *turn*, which collects the effects of one request. The runtime applies these records to the group
only afterwards. Each step therefore reads a copy of the group with the records of the earlier steps
applied. Most heartbeats append nothing, and so copy nothing.

A *configuration* contains the partition and task counts of the topology, given the cluster's
current topics. `group.transient` is the state that is not in the log.
"""

from __future__ import annotations

from dataclasses import replace

from broker.coordinators.groups.kind import TopicsView
from broker.coordinators.groups.modern.group import (
    ERROR_QUOTE_CHARACTERS_MAX,
    JOIN_MEMBER_EPOCH,
    yield_before_join_or_leave,
)
from broker.coordinators.groups.modern.records import MemberState, ModernRecord
from broker.coordinators.groups.stored import Record
from broker.coordinators.groups.streams import membership
from broker.coordinators.groups.streams.assignor import assign
from broker.coordinators.groups.streams.configuration import (
    ConfiguredTopology,
    Status,
    abbreviated_list,
)
from broker.coordinators.groups.streams.description import should_request_description
from broker.coordinators.groups.streams.group import NO_TOPOLOGY, StreamsGroup, TransientState
from broker.coordinators.groups.streams.reconciliation import (
    apply_missed_promotions,
    reconcile_member_tasks,
)
from broker.coordinators.groups.streams.records import (
    DescriptionRecord,
    StoredGroup,
    TopologyRecord,
)
from broker.coordinators.groups.streams.requests import StreamsHeartbeat, StreamsHeartbeatResult
from broker.coordinators.groups.streams.topology import Task, Topology
from broker.coordinators.groups.streams_settings import StreamsGroupSettings
from broker.coordinators.runtime.machine import DecisionEffects
from ottla.core.configs.config_spec import shown


def decide_heartbeat(
    group: StreamsGroup,
    request: StreamsHeartbeat,
    view: TopicsView,
    turn: DecisionEffects[Record],
    rules: StreamsGroupSettings,
) -> StreamsHeartbeatResult:
    """Respond to the heartbeat of a member that joins or stays.

    Raises the errors of `check_joining_member` and `check_existing_member`.
    """
    now_ms = turn.moment.now_ms
    # `known_id` becomes the former id if a static member returns under a new one.
    member_id = known_id = request.member_id
    is_joining = request.member_epoch == JOIN_MEMBER_EPOCH
    if is_joining:
        known_id = membership.check_joining_member(group, request, rules.max_size)
        yield_before_join_or_leave()
    else:
        membership.check_existing_member(group, request)
    if request.topology is not None and not group.members:
        due_ms = now_ms + rules.initial_rebalance_delay_ms
        group.transient = TransientState(initial_delay_end_ms=due_ms, next_assignment_ms=due_ms)
        group = _append_and_replay(group, initial_topology_records(group, request.topology), turn)

    configuration = group.configuration(view)
    before = group.members.get(known_id)
    member = membership.updated_member(before, request)
    is_new = before is None or (before.process_id, before.tags) != (member.process_id, member.tags)
    records = group_epoch_bump_records(group, configuration, rules, is_member_new=is_new)
    records += membership.member_records(group, known_id, member_id, member)
    group = _append_and_replay(group, records, turn)
    _store_task_offsets(group, request)
    record_shutdown_request(group, request, turn)
    group = _append_and_replay(group, _assign_if_due(group, configuration, rules, now_ms), turn)

    current = group.NEW_MEMBER if is_joining else group.current(member_id)
    # A member that missed a response may still report a task as standby that is active by now.
    # `apply_missed_promotions` corrects that.
    next_state = reconcile_member_tasks(
        group, member_id, current, apply_missed_promotions(request.owned, current)
    )
    if next_state is not current:
        group = _append_and_replay(
            group, [group.current_assignment_record(member_id, next_state)], turn
        )
        group.revocation_deadlines.pop(member_id, None)
    set_deadlines(group, member_id, rules, now_ms)

    # The assignment is omitted if the member already has it. A client that has lost a response
    # reports its tasks again, and receives the assignment if they differ.
    is_unchanged = next_state is current or next_state.assigned == current.assigned
    has_assignment = (
        not is_joining and is_unchanged and request.owned in (None, next_state.assigned)
    )
    # This table maps each instance's host and port to its partitions, for interactive queries.
    table = group.transient.endpoints
    table.refresh(group.members, group.current_assignments, group.topology, configuration)
    return StreamsHeartbeatResult(
        member_epoch=next_state.member_epoch,
        heartbeat_interval_ms=_heartbeat_interval_ms(group, member_id, rules, now_ms),
        statuses=_statuses(group, member_id, configuration, rules, now_ms),
        assignment=None if has_assignment else next_state.assigned,
        endpoint_epoch=table.endpoint_epoch,
        endpoints=None if request.endpoint_epoch == table.endpoint_epoch else table.rows,
        requests_topology_description=should_request_description(group, request, now_ms),
        missing_topics=configuration.missing,
    )


def _append_and_replay(
    group: StreamsGroup, records: list[ModernRecord], turn: DecisionEffects[Record]
) -> StreamsGroup:
    turn.records += records
    return group.with_records_replayed(records) if records else group


def _store_task_offsets(group: StreamsGroup, request: StreamsHeartbeat) -> None:
    """Remember the sums of changelog offsets that the member reports for its tasks."""
    subtopologies = group.topology.by_id
    for sums, offsets_by_member in (
        (request.task_offsets, group.transient.task_offsets),
        (request.task_end_offsets, group.transient.task_end_offsets),
    ):
        if sums is not None:
            offsets_by_member[request.member_id] = {
                task: sums[task] for task in sums if task[0] in subtopologies
            }


def record_shutdown_request(
    group: StreamsGroup, request: StreamsHeartbeat, turn: DecisionEffects[Record]
) -> None:
    """Remember a request to stop the application. It applies until the group is empty."""
    if request.wants_shutdown and group.transient.shutdown_requester is None:
        group.transient.shutdown_requester = request.member_id
        turn.note(f"group {group.group_id}: {request.member_id} asks all instances to stop")


def _assign_if_due(
    group: StreamsGroup, configuration: ConfiguredTopology, rules: StreamsGroupSettings, now_ms: int
) -> list[ModernRecord]:
    """Return new target records, unless the targets are current or the group must wait."""
    if group.group_epoch <= group.assignment_epoch or now_ms < group.transient.initial_delay_end_ms:
        return []
    # If topics are missing or wrong, all tasks are revoked without waiting for the interval.
    if configuration.problem is None:
        if now_ms < group.transient.next_assignment_ms:
            return []
        group.transient.next_assignment_ms = now_ms + rules.assignment_interval_ms
    return compute_target_records(group, configuration, rules)


def set_deadlines(
    group: StreamsGroup, member_id: str, rules: StreamsGroupSettings, now_ms: int
) -> None:
    group.sessions[member_id] = now_ms + rules.session_timeout_ms
    if group.current(member_id).state is MemberState.UNREVOKED_PARTITIONS:
        due_ms = now_ms + group.members[member_id].rebalance_timeout_ms
        group.revocation_deadlines.setdefault(member_id, due_ms)


def _heartbeat_interval_ms(
    group: StreamsGroup, member_id: str, rules: StreamsGroupSettings, now_ms: int
) -> int:
    """Return the heartbeat interval. It is shorter for a member that waits for tasks."""
    interval_ms = rules.heartbeat_interval_ms
    soon_ms = group.fast_heartbeat_interval_ms
    if group.current(member_id).state is MemberState.UNRELEASED_PARTITIONS:
        return min(interval_ms, soon_ms)
    if group.group_epoch > group.assignment_epoch:
        return min(interval_ms, max(soon_ms, group.transient.next_assignment_ms - now_ms))
    return interval_ms


def _statuses(
    group: StreamsGroup,
    member_id: str,
    configuration: ConfiguredTopology,
    rules: StreamsGroupSettings,
    now_ms: int,
) -> dict[Status, str]:
    """Return the statuses in Kafka's order."""
    member = group.members[member_id]
    statuses: dict[Status, str] = {}
    if member.topology_epoch < group.topology.topology_epoch:
        statuses[Status.STALE_TOPOLOGY] = (
            f"The member's topology epoch {member.topology_epoch} is behind the group's topology "
            f"epoch {group.topology.topology_epoch}."
        )
    if group.group_epoch > group.assignment_epoch:
        is_first = now_ms < group.transient.initial_delay_end_ms
        cause = "initial rebalance delay" if is_first else "assignment interval"
        statuses[Status.ASSIGNMENT_DELAYED] = f"Assignment delayed due to the configured {cause}."
    if configuration.problem:
        statuses.update([configuration.problem])
    if (requester := group.transient.shutdown_requester) is not None:
        statuses[Status.SHUTDOWN_APPLICATION] = (
            f"Streams group member {requester[:ERROR_QUOTE_CHARACTERS_MAX]} encountered a fatal "
            "error and requested a shutdown for the entire application."
        )
    if absent := set(rules.zone_tags) - dict(member.tags).keys():
        names = abbreviated_list(shown(f"client.tag.{tag}") for tag in absent)
        statuses[Status.MISSING_CLIENT_TAGS] = f"the placement of standby tasks needs {names}"
    return statuses


def initial_topology_records(group: StreamsGroup, topology: Topology) -> list[ModernRecord]:
    """Return the records that give an empty group the topology of its first member."""
    group_id = group.group_id
    if topology == group.topology and group.topology is not NO_TOPOLOGY:
        return []
    # A new group begins with an empty target in epoch 1. Members wait in that epoch for their first
    # tasks, since a heartbeat with epoch 0 would join again.
    group_epoch = group.group_epoch
    records: list[ModernRecord] = [
        group.epoch_record(StoredGroup(group_epoch)),
        group.target_epoch_record(group_epoch),
    ]
    if group.description is not None:
        records.append(DescriptionRecord(group_id, None))
    return [*records, TopologyRecord(group_id, topology)]


def group_epoch_bump_records(
    group: StreamsGroup,
    configuration: ConfiguredTopology,
    rules: StreamsGroupSettings,
    *,
    is_member_new: bool,
) -> list[ModernRecord]:
    """Return the record that starts a new group epoch, if one is needed.

    It is needed if the member is new, or if the topics or the assignor's settings have changed.
    """
    settings = [("num.standby.replicas", str(rules.standby_replicas))]
    if rules.zone_tags:
        settings.append(("rack.aware.assignment.tags", ",".join(rules.zone_tags)))
    stored = replace(
        group.stored,
        metadata_hash=configuration.metadata_hash,
        ready_topology_epoch=None if configuration.problem else group.topology.topology_epoch,
        assignor_settings=tuple(settings),
    )
    if stored == group.stored and not is_member_new:
        return []
    return [group.epoch_record(replace(stored, group_epoch=stored.group_epoch + 1))]


def compute_target_records(
    group: StreamsGroup, configuration: ConfiguredTopology, rules: StreamsGroupSettings
) -> list[ModernRecord]:
    """Run the assignor, and return the records of the changed targets and of their epoch."""
    stateful: list[Task] = []
    stateless: list[Task] = []
    for subtopology_id, count in configuration.task_counts.items():
        tasks = stateful if group.topology.by_id[subtopology_id].changelogs else stateless
        tasks += [(subtopology_id, index) for index in range(count)]
    processes = {member_id: member.process_id for member_id, member in group.members.items()}
    # All threads of a process report its whole state folder, and have the same tags.
    offsets = {processes[m]: sums for m, sums in group.transient.task_offsets.items() if sums}
    zones = {
        member.process_id: repr([tag for tag in member.tags if tag[0] in rules.zone_tags])
        for member in group.members.values()
    }
    targets = assign(
        processes, stateful, stateless, rules.standby_replicas, group.targets, offsets, zones
    )
    records: list[ModernRecord] = [
        group.target_assignment_record(member_id, target)
        for member_id, target in targets.items()
        if target != group.targets.get(member_id)
    ]
    return [*records, group.target_epoch_record(group.group_epoch)]
