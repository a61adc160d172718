"""The calls to this broker's scrubber (`ottla.protocol.calls.scrub`).

A status names only the topics that the user may see.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import Access, Operation, ResourceType
from broker.api.security.visible_topics import VisibleTopics
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.health.remedies import inspection_step
from ottla.protocol.calls import table
from ottla.protocol.calls.scrub import Action, Arguments, DamagedRange, DirectoryStatus, ScrubStatus

if TYPE_CHECKING:
    from broker.repair.service import RepairService
    from broker.repair.status import RangeStatus
    from storage.scrubbing.scrubber import DirectoryScrub

RANGES_MAX: Final = 1_000
PROBLEMS_MAX: Final = 20
"""The most damaged ranges to report. A node's problems must fit into one Kafka string."""
REPAIR_MS_MAX: Final = 60_000


async def call_scrubber(
    context: CallContext, arguments: Arguments
) -> ScrubStatus | list[DamagedRange] | None:
    services, session, is_trial = context.services, context.session, context.validate_only
    scrubber, repair, action = services.scrubber, services.repair, context.call.action
    if scrubber is None or repair is None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "this broker has no scrubber")
    topic = arguments.topic
    visible = VisibleTopics(services.authorizer, session, services.metadata.state.topic_ids)
    if topic is not None and not visible.covers(topic):
        context.check_right(Access(Operation.DESCRIBE, ResourceType.TOPIC), topic)
    if action == Action.GIVE_UP:
        context.check_right(Access(Operation.DELETE, ResourceType.TOPIC), topic or "")
        return await _give_up(repair, arguments, is_trial)
    match Action.STATUS if is_trial else action:
        case Action.START:
            scrubber.start(topic)
            repair.retry_now()
        case Action.STOP:
            scrubber.stop()
        case Action.RESET_COUNT:
            scrubber.reset_count()
    if not is_trial:
        await scrubber.until_saved()
    ranges = [one for one in repair.ranges() if topic in (None, one.topic)]
    return ScrubStatus(
        broker_id=services.node_id,
        directories=tuple(_directory_status(one, topic, visible) for one in scrubber.directories),
        damage=tuple(
            replace(one, topic=visible.name(one.topic), reason=visible.text(one.reason))
            for one in map(damaged_range, ranges[:RANGES_MAX])
        ),
        error="; ".join(
            visible.text(one.cause)
            for one in services.problems()
            if one.kind is ProblemKind.LOG_DAMAGED
        ),
    )


def damaged_range(found: RangeStatus) -> DamagedRange:
    return DamagedRange(
        topic=found.topic,
        partition=found.partition,
        base_offset=found.base_offset,
        end_offset=found.end_offset,
        state=found.state.value,
        reason=found.reason,
    )


def range_problems(ranges: Sequence[RangeStatus]) -> Iterator[Problem]:
    """Yield the problems of damaged ranges. A running repair is reported only if it takes long."""
    stuck = [one for one in ranges if one.state.value != "repairing" or one.age_ms > REPAIR_MS_MAX]
    yield from (damaged_range(one).problem() for one in stuck[:PROBLEMS_MAX])
    if len(stuck) > PROBLEMS_MAX:
        cause = f"{len(stuck) - PROBLEMS_MAX} more ranges are damaged"
        step = inspection_step("{} lists them", "scrub", "status")
        yield Problem.with_steps(ProblemKind.RECORDS_DAMAGED, cause, step)


def _directory_status(
    scrub: DirectoryScrub, topic: str | None, visible: VisibleTopics
) -> DirectoryStatus:
    state, running = scrub.current(), scrub.running()
    passes = [one for one in running if one.is_requested and topic in (None, one.topic)]
    if passes:
        word = "requested"
    elif passes := [one for one in running if not one.is_requested]:
        word = "scheduled"
    elif scrub.directory.offline:
        word = "offline"
    else:
        word = "paused" if state.time_ms < state.paused_until_ms else "idle"
    return DirectoryStatus(
        path=scrub.directory.path,
        state=word,
        checked_bytes=sum(one.checked_bytes for one in passes),
        total_bytes=sum(map(scrub.total_bytes, passes)),
        age_ms=None if state.finished_ms is None else state.time_ms - state.finished_ms,
        damage_count=state.damage_count,
        error=visible.text(scrub.directory.failure or state.error),
        was_stopped=state.was_stopped,
    )


async def _give_up(
    repair: RepairService, asked: Arguments, is_trial: bool
) -> list[DamagedRange] | None:
    if asked.offset is None or asked.marker not in (None, "commit", "abort"):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, "give-up needs an offset, and a marker is commit or abort"
        )
    for one in repair.ranges():
        is_partition = (one.topic, one.partition) == (asked.topic, asked.partition)
        if is_partition and one.base_offset <= asked.offset < one.end_offset:
            found = damaged_range(one)
            if is_trial and asked.force:  # its last repair could adopt another replica's loss
                return [found]
            lost = await repair.give_up(
                one.topic,
                one.partition,
                asked.offset,
                force=asked.force,
                marker=asked.marker,
                is_trial=is_trial,
            )
            return [replace(found, base_offset=part.start, end_offset=part.stop) for part in lost]
    return None


HANDLERS = tuple(
    CallHandler(call, call_scrubber) for call in table.CALLS.values() if call.family == "scrub"
)
