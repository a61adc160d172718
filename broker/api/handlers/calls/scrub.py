"""The calls to this broker's scrubber (`ottla.protocol.calls.scrub`).

The *scrubber* reads all logs periodically to find damage, and one such read is a *pass*. A *damaged
range* is a run of offsets that cannot be read. The repair service replaces it with a copy. To *give
up* a range means to accept the loss of the records that have no copy.

A status names only the topics that the user may see.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.visible_topics import TopicNameMasker
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.remedies import inspection_step
from ottla.protocol.calls import table
from ottla.protocol.calls.scrub import (
    Action,
    Arguments,
    DamagedRange,
    DirectoryStatus,
    ScrubStatus,
    damage_problems,
    join_adjacent,
)
lazy from broker.repair.service import RepairService
lazy from broker.repair.status import RangeStatus
lazy from storage.scrubbing.scrubber import DirectoryScrubber

LISTED_DAMAGED_RANGES_MAX: Final = 1_000
"""The most damaged ranges that a status lists."""
PROBLEMS_MAX: Final = 20
"""The most problems to report about damaged ranges.

A node's problems must fit into one Kafka string.
"""
REPAIR_REPORTED_AFTER_MS: Final = 60_000
"""How long a range may be under repair before it is reported as a problem."""


async def handle_scrub_call(
    context: CallContext, arguments: Arguments
) -> ScrubStatus | list[DamagedRange] | None:
    """Run the call's action and return the scrubber's status.

    GIVE_UP returns the lost ranges instead.
    """
    services, session, validate_only = context.services, context.session, context.validate_only
    scrubber, repair, action = services.scrubber, services.repair, context.call.action
    if scrubber is None or repair is None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "this broker has no scrubber")
    topic = arguments.topic
    visible = TopicNameMasker(services.authorizer, session, services.metadata.state.topic_ids)
    if topic is not None and not visible.covers(topic):
        context.check_authorized(RequiredAccess(Operation.DESCRIBE, ResourceType.TOPIC), topic)
    if action == Action.GIVE_UP:
        context.check_authorized(RequiredAccess(Operation.DELETE, ResourceType.TOPIC), topic or "")
        return await _give_up_damaged_range(repair, arguments, validate_only)
    match Action.STATUS if validate_only else action:
        case Action.START:
            scrubber.start(topic)
            repair.retry_now()
        case Action.STOP:
            scrubber.stop()
        case Action.RESET_COUNT:
            scrubber.reset_count()
    if not validate_only:
        await scrubber.wait_until_saved()
    ranges = [status for status in repair.ranges() if topic in (None, status.topic)]
    return ScrubStatus(
        broker_id=services.node_id,
        directories=tuple(
            _directory_status(scrub, topic, visible) for scrub in scrubber.directories
        ),
        damage=tuple(
            replace(damaged, topic=visible.name(damaged.topic), reason=visible.text(damaged.reason))
            for damaged in map(damaged_range, ranges[:LISTED_DAMAGED_RANGES_MAX])
        ),
        error="; ".join(
            visible.text(problem.cause)
            for problem in services.problems()
            if problem.kind is ProblemKind.LOG_DAMAGED
        ),
    )


def damaged_range(status: RangeStatus) -> DamagedRange:
    """Convert the repair service's status of a range to the form that calls return."""
    return DamagedRange(
        topic=status.topic,
        partition=status.partition,
        base_offset=status.base_offset,
        end_offset=status.end_offset,
        state=status.state.value,
        reason=status.reason,
    )


def damaged_range_problems(ranges: Sequence[RangeStatus]) -> Iterator[Problem]:
    """Yield the problems of damaged ranges. A running repair is reported only if it takes long."""
    stuck = [
        status
        for status in ranges
        if status.state.value != "repairing" or status.age_ms > REPAIR_REPORTED_AFTER_MS
    ]
    problems = damage_problems(map(damaged_range, stuck))
    yield from islice(problems, PROBLEMS_MAX)
    if next(problems, None) is not None:
        cause = f"more ranges are damaged, {len(stuck)} in all"
        step = inspection_step("{} lists them", "scrub", "status")
        yield Problem.with_steps(ProblemKind.RECORDS_DAMAGED, cause, step)


def _directory_status(
    scrub: DirectoryScrubber, topic: str | None, visible: TopicNameMasker
) -> DirectoryStatus:
    """Return the progress of scrubbing one log directory.

    Passes that an operator requested take precedence over scheduled ones.
    """
    state, running = scrub.current(), scrub.running()
    passes = [
        scrub_pass
        for scrub_pass in running
        if scrub_pass.is_requested and topic in (None, scrub_pass.topic)
    ]
    if passes:
        state_name = "requested"
    elif passes := [scrub_pass for scrub_pass in running if not scrub_pass.is_requested]:
        state_name = "scheduled"
    elif scrub.directory.offline:
        state_name = "offline"
    else:
        state_name = "paused" if state.time_ms < state.paused_until_ms else "idle"
    return DirectoryStatus(
        path=scrub.directory.path,
        state=state_name,
        checked_bytes=sum(scrub_pass.checked_bytes for scrub_pass in passes),
        total_bytes=sum(map(scrub.total_bytes, passes)),
        age_ms=None if state.finished_ms is None else state.time_ms - state.finished_ms,
        damage_count=state.damage_count,
        error=visible.text(scrub.directory.failure or state.error),
        was_stopped=state.was_stopped,
    )


async def _give_up_damaged_range(
    repair: RepairService, arguments: Arguments, validate_only: bool
) -> list[DamagedRange] | None:
    """Give up the damaged range that contains the offset, and return its lost parts.

    With `all_ranges`, give up all damaged ranges of the partition. Returns None if there is no such
    range.
    """
    if arguments.marker not in (None, "commit", "abort"):
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "a marker is commit or abort")
    offset = arguments.offset
    if (offset is None) != arguments.all_ranges:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "give-up needs an offset, or all ranges")
    ranges = [
        damaged_range(status)
        for status in repair.ranges()
        if (status.topic, status.partition) == (arguments.topic, arguments.partition)
        and (offset is None or status.base_offset <= offset < status.end_offset)
    ]
    if not ranges:
        return None
    # A dry run still tries a repair, which could adopt another replica's loss.
    if validate_only and arguments.force:
        return join_adjacent(ranges)
    losses: list[DamagedRange] = []
    for damaged in ranges:
        lost = await repair.give_up(
            damaged.topic,
            damaged.partition,
            damaged.base_offset if offset is None else offset,
            force=arguments.force,
            marker=arguments.marker,
            is_trial=validate_only,
        )
        losses += (replace(damaged, base_offset=part.start, end_offset=part.stop) for part in lost)
    return join_adjacent(losses)


HANDLERS = tuple(
    CallHandler(call, handle_scrub_call) for call in table.CALLS.values() if call.family == "scrub"
)
