"""Serves `ottla mirror promote`, `failover` and `reverse`, and finishes interrupted switches.

The runner performs promotions and failovers, one at a time for each link, and other brokers forward
these requests to it.

A refused switch returns a normal report with *obstacles*, which are sentences for the operator. An
error with a retriable code makes the client repeat its call.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

from broker.mirror.calls import AdminCall
from broker.mirror.definition import describe_link
from broker.mirror.differences import Differences
from broker.mirror.long_calls import LongCalls, as_long_running_action
from broker.mirror.source import Source, SourceError
from broker.mirror.switches.failover import LEADER_WAIT_MS_MAX, Failover
from broker.mirror.switches.promotion import Promotion, undo_promotion
from broker.mirror.switches.reversal import Reversal, link_to_promoted_cluster
from broker.mirror.switches.switch_state import (
    METADATA_CATCH_UP_MS,
    SwitchRefused,
    differences_at_failover,
    promoted_topics,
    select_topics,
    topics_in_state,
)
from broker.mirror.switches.tails import LogEndStateReader, fault_sentences, min_isr_fault
from broker.mirror.syncing.findings import (
    GROUPS_CONSUMED_LOCALLY_TEXT,
    STILL_COPYING_TEXT,
    SYNC_STATE_UNKNOWN_TEXT,
)
from broker.mirror.syncing.link_notes import digests_of_uncopied_entries
from broker.mirror.syncing.local_groups import read_local_groups
from broker.mirror.syncing.rights_plan import describe_write_denial
from controller.metadata.mirror_state import MirrorState
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.text.typed_json import from_json
from ottla.protocol.calls.call import CallPendingError
from ottla.protocol.calls.mirror import (
    NOTE,
    OFFSETS,
    RECORDS,
    RIGHTS,
    SCHEMAS,
    SETTINGS,
    STILL_WORKING,
    WARNING,
    Action,
    Difference,
    Selection,
)
from ottla.protocol.calls.mirror_switch import (
    LinkPromotion,
    ReverseReport,
    ReverseRequest,
    SwitchReport,
    SwitchRequest,
)
from storage.process.slicing import Work, run_coroutine
lazy from broker.mirror.context import MirrorContext
lazy from broker.mirror.copying.copier import Copier
lazy from broker.mirror.switches.late_writes import LateWriteWatcher
lazy from broker.mirror.syncing.runner import LinkRunnerRegistry

logger = logging.getLogger(__name__)

CALL_MS_MAX: Final = 100_000
PROMOTION_GRACE_SECONDS: Final = 5.0
"""How long a failover waits for a running promotion before it interrupts the promotion."""
RESUME_INTERVAL_MS: Final = 1_000
SHOWN_OBSTACLES_MAX: Final = 20
_SWITCH_CALL: Final = "switching.switch"


class SwitchService:
    """Runs the promotions, failovers and reversals of mirror links."""

    def __init__(
        self,
        context: MirrorContext,
        copier: Copier,
        runners: LinkRunnerRegistry,
        late_writes: LateWriteWatcher,
        differences: Callable[[str, Sequence[str]], Awaitable[list[Difference]]],
    ) -> None:
        self._context = context
        self._runners = runners
        self._late_writes = late_writes
        self._differences = differences
        """Returns the differences of a link, for some of its topics or all."""
        self._tails = LogEndStateReader(context, copier)
        self._locks: dict[str, asyncio.Lock] = {}
        """A lock for each link that this broker runs."""
        self._calls = LongCalls()
        self._promotions: dict[str, asyncio.Timeout] = {}
        context.actions[Action.PROMOTE] = partial(self._forward, Action.PROMOTE)
        context.actions[Action.FAILOVER] = partial(self._forward, Action.FAILOVER)
        context.actions[Action.REVERSE] = as_long_running_action(self._reverse, ReverseRequest)
        context.actions[Action.REVERSE_EXCLUDING] = context.actions[Action.REVERSE]
        context.actions[Action.PROMOTION] = self._describe
        context.serve(_SWITCH_CALL, self._serve)

    async def run(self, name: str) -> None:
        """Undo interrupted promotions and finish interrupted failovers, until cancelled.

        Only the runner calls this.
        """
        context = self._context
        lock = self._locks[name] = asyncio.Lock()
        try:
            while True:
                topics = context.state.topics_of_link(name)
                if any(topic.state is MirrorState.PROMOTING for topic in topics):
                    with contextlib.suppress(ProtocolError):  # the next round repeats it
                        async with lock:
                            await undo_promotion(context, name)
                            failover = Failover(context, self._tails, SwitchRequest(name=name))
                            await run_coroutine(failover.finish(0))
                await asyncio.sleep(RESUME_INTERVAL_MS / 1000)
        finally:
            del self._locks[name]

    async def _forward(self, action: Action, call: AdminCall) -> Any:
        """Send a promotion or failover to the runner.

        Raises CallPendingError while it still runs.
        """
        arguments = action, call.arguments(SwitchRequest), call.is_trial
        report = await self._context.call_link_runner(_SWITCH_CALL, arguments, CALL_MS_MAX)
        if report is None:
            raise CallPendingError(STILL_WORKING)
        return report

    async def _serve(self, arguments: Any) -> object:
        """Run a switch for another broker. Returns None if the switch is still running.

        CallPendingError cannot report that, because an error loses its class between brokers.
        """
        call_key = arguments[0], from_json(SwitchRequest, arguments[1]), arguments[2]
        try:
            return await self._calls.result(call_key, partial(self._switch_under_lock, *call_key))
        except CallPendingError:
            return None

    async def _switch_under_lock(
        self, action: str, request: SwitchRequest, is_trial: bool
    ) -> SwitchReport:
        await self._context.controller.catch_up.wait(METADATA_CATCH_UP_MS)
        name = self._context.link(request.name).name
        if name not in self._locks:
            raise ProtocolError(ErrorCode.NOT_CONTROLLER, f"the mirror '{name}' is starting")
        # A failover interrupts a running promotion by setting a deadline on its timeout.
        running = self._promotions.get(name)
        if action == Action.FAILOVER and running is not None and running.when() is None:
            running.reschedule(asyncio.get_running_loop().time() + PROMOTION_GRACE_SECONDS)
        async with self._locks[name]:
            return await run_coroutine(self._switch(action, request, is_trial))

    async def _switch(self, action: str, request: SwitchRequest, is_trial: bool) -> SwitchReport:
        """Run a promotion or failover, check that the topics accept writes, and build
        the report.
        """
        context, name = self._context, request.name
        # The report includes topics of earlier switches, which this one does not check.
        late_write_notes = [
            f"At present, {problem.cause}." for problem in self._late_writes.problems(name)
        ]
        await undo_promotion(context, name)
        earlier = topics_in_state(
            select_topics(context.state, name, request.topics), MirrorState.PROMOTED
        )
        if self._is_done(request):
            report = SwitchReport(
                notes=("The switch was made before. Nothing has changed.",),
                differences=differences_at_failover(context.link(name)),
            )
        else:
            with contextlib.closing(Source(context.link(name))) as source:
                if action == Action.PROMOTE:
                    report = await self._promote(request, source, is_trial)
                else:
                    report = await self._fail_over(request, source, is_trial)
            if not is_trial:
                logger.info("mirror %s, %s: %s", name, action, (*report.obstacles, "done")[0])
        promoted = promoted_topics(select_topics(context.state, name, request.topics))
        obstacles = [*report.obstacles]
        if not obstacles and not is_trial:
            if not self._is_done(request):
                raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT, "the link has just added a topic")
            names = [topic.name for topic in promoted]
            _, faults = await self._tails.wait(name, names, min_isr_fault, LEADER_WAIT_MS_MAX)
            obstacles = [*fault_sentences(faults), *self._write_denial_obstacles(names)]
        elif is_trial and action == Action.FAILOVER:
            obstacles += self._write_denial_obstacles(
                select_topics(context.state, name, request.topics)
            )
        topics = sorted({*promoted, *report.topics}, key=lambda topic: topic.name)
        return SwitchReport(
            topics=tuple(topics),
            earlier=tuple(earlier),
            obstacles=_truncate_obstacles(obstacles),
            notes=(
                *report.notes,
                *(difference.text for difference in report.differences),
                *late_write_notes,
            ),
            differences=tuple(replace(difference, remedy="") for difference in report.differences),
        )

    def _is_done(self, request: SwitchRequest) -> bool:
        """Return whether the requested topics are promoted, and also the link if no topic
        is named.
        """
        topics = select_topics(self._context.state, request.name, request.topics).values()
        is_open = all(topic.state is MirrorState.PROMOTED for topic in topics)
        return is_open and (bool(request.topics) or self._context.link(request.name).is_promoted)

    async def _promote(
        self, request: SwitchRequest, source: Source, is_trial: bool
    ) -> SwitchReport:
        """Attempt a promotion. If it is refused, undo it and report the obstacles."""
        context, name = self._context, request.name
        runner = self._runners.of(name)
        denials = tuple(
            self._write_denial_obstacles(select_topics(context.state, name, request.topics))
        )
        if denials and not is_trial:
            return SwitchReport(obstacles=denials)
        group_source = Source(context.link(name))
        promotion = Promotion(context, self._tails, runner, (source, group_source), request)
        try:
            async with asyncio.timeout(None) as limit:
                self._promotions[name] = limit
                report = await promotion.run(is_trial=is_trial)
            return SwitchReport(obstacles=denials) if denials else report
        except SwitchRefused as refused:
            obstacles = refused.args
        except SourceError as error:
            remedy = "Try again when that has changed"
            if error.code is ErrorCode.NETWORK_EXCEPTION:
                remedy = f"If the source is lost, run 'ottla mirror failover {name}'"
            obstacles = (f"{error.message}. {remedy}",)
        except TimeoutError:
            obstacles = (f"'ottla mirror failover {name}' has interrupted the promotion",)
        finally:
            self._promotions.pop(name, None)
            group_source.close()
        # The promotion's last command may have been applied despite the error. In that case this
        # call fails.
        await undo_promotion(context, name)
        return SwitchReport(obstacles=(*denials, *obstacles))

    async def _fail_over(
        self, request: SwitchRequest, source: Source, is_trial: bool
    ) -> SwitchReport:
        link = self._context.link(request.name)
        differences = differences_at_failover(link)
        if not link.is_promoted:
            differences = await self._last_differences(request)
        failover = Failover(self._context, self._tails, request)
        report = await failover.run(source, differences, is_trial=is_trial)
        return replace(report, differences=differences)

    async def _last_differences(self, request: SwitchRequest) -> tuple[Difference, ...]:
        """Return the link's differences, and the groups that have consumed here since its last
        round.
        """
        context, group_differences = self._context, Differences(OFFSETS)
        try:
            differences = await self._differences(request.name, request.topics)
        except ProtocolError:  # a broken runner must not prevent a failover
            differences = []
            group_differences.add(SYNC_STATE_UNKNOWN_TEXT)
        local_groups = await read_local_groups(
            context, select_topics(context.state, request.name, request.topics)
        )
        warned = (
            difference
            for difference in differences
            if difference.text.startswith(GROUPS_CONSUMED_LOCALLY_TEXT)
        )
        group_differences.add(
            f"{GROUPS_CONSUMED_LOCALLY_TEXT}, and may skip or repeat records: {{}}.",
            *local_groups.consumed_locally.difference(*(difference.names for difference in warned)),
            severity=WARNING,
        )
        if not local_groups.is_complete:
            group_differences.add("Not every broker reports which groups have read here.")
        # The report has the exact ends of the topics that lag.
        differences = [
            difference
            for difference in differences
            if (difference.kind, difference.severity) != (RECORDS, NOTE)
        ]
        return (*group_differences, *map(_reword_for_failover, differences))

    def _write_denial_obstacles(self, names: Collection[str]) -> Iterator[str]:
        """Yield an obstacle if an ACL denies writes on these topics to all users."""
        context = self._context
        if context.has_authorizer and (
            denial := describe_write_denial(context.state.acls, sorted(names))
        ):
            yield f"{denial[0]}; {denial[1].text}"

    async def _reverse(self, call: AdminCall) -> ReverseReport:
        context, request = self._context, call.arguments(ReverseRequest)
        try:
            link = link_to_promoted_cluster(context.state, request)
            with contextlib.closing(Source(link)) as source:
                reversal = Reversal(context, self._tails, source, link, request.excluded_topics)
                report = await run_coroutine(
                    reversal.run(sets_aside=request.sets_aside, is_trial=call.is_trial)
                )
        except SwitchRefused as refused:
            report = ReverseReport(obstacles=refused.args)
        except SourceError as error:
            report = ReverseReport(obstacles=(error.message,))
        names = [*report.continued, *(topic.name for topic in report.diverged)]
        notes = (
            *report.notes,
            *(
                f"Before you switch back: {denial}."
                for denial in self._write_denial_obstacles(names)
            ),
        )
        return replace(report, obstacles=_truncate_obstacles(report.obstacles), notes=notes)

    async def _describe(self, call: AdminCall) -> LinkPromotion:
        """Return the link's promotion state, which the other cluster reads for a reversal."""
        link = self._context.link(call.arguments(Selection).name)
        topics = select_topics(self._context.state, link.name)
        visible = {name: topic for name, topic in topics.items() if call.may_see_topic(name)}
        return LinkPromotion(
            link=describe_link(link),
            generation=link.generation,
            is_complete=self._is_done(SwitchRequest(name=link.name)),
            topics=await Work(partial(promoted_topics, visible)),
            has_hidden_topics=len(visible) < len(topics),
            declined_rights=digests_of_uncopied_entries(link, RIGHTS),
            declined_settings=digests_of_uncopied_entries(link, SETTINGS),
        )


def _reword_for_failover(difference: Difference) -> Difference:
    """Return the difference without the words that fit only a link that still copies."""
    if difference.kind in (RECORDS, SCHEMAS):  # drop the advice, as `stop_cause` does
        return replace(difference, text=difference.text.partition(". ")[0])
    return (
        replace(difference, text=SYNC_STATE_UNKNOWN_TEXT)
        if difference.text == STILL_COPYING_TEXT
        else difference
    )


def _truncate_obstacles(obstacles: Sequence[str]) -> tuple[str, ...]:
    omitted_count = len(obstacles) - SHOWN_OBSTACLES_MAX
    return (
        *obstacles[:SHOWN_OBSTACLES_MAX],
        *([f"{omitted_count} more are not shown"] if omitted_count > 0 else []),
    )
