"""Collects the status of each mirror link, for `ottla mirror status`, the metrics and `ottla
doctor`.

The runner asks all brokers for the lag of the partitions that they lead. A link's *clients* are the
applications that still use the source.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from broker.mirror import status
from broker.mirror.calls import gather_or_cancel
from broker.mirror.definition import describe_link
from broker.mirror.differences import as_notes
from broker.mirror.switches.switch_state import differences_at_failover
from broker.mirror.syncing.rights_plan import (
    DENIED_ONLY_HERE_TEXT,
    describe_write_denial,
    stops_all_writes,
)
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.health.problems import Problem, ProblemKind
from ottla.core.text.typed_json import from_json
from ottla.protocol.calls.mirror import (
    LINK,
    PROBLEM,
    Action,
    Difference,
    LinkStatus,
    Selection,
    TopicStatus,
)
from storage.process.slicing import paced, run_coroutine
lazy from broker.mirror.calls import AdminCall
lazy from broker.mirror.context import MirrorContext
lazy from broker.mirror.copying.copier import Copier
lazy from broker.mirror.switches.late_writes import LateWriteWatcher
lazy from broker.mirror.syncing.runner import LinkRunnerRegistry

INTERVAL_MS: Final = 3_000
COLLECT_INTERVAL_MS_PER_PARTITION: Final = 15
COLLECT_INTERVAL_MS_MAX: Final = 15_000
"""The longest interval for a large link without lag. `status` always collects fresh data."""
LEADER_CALL_MS_MAX: Final = 3_000
UNHEALTHY_GRACE_MS: Final = 15_000
"""How long a link may be unhealthy before a passing fault counts as a problem."""
_LINK_STATUS_CALL: Final = "status.link"
_LEADER_STATUS_CALL: Final = "status.leader"
_CONFIRM_LEADERS_CALL: Final = "status.confirm"


class Monitor:
    """Collects each link's status from the partition leaders, and derives its problems."""

    def __init__(
        self,
        context: MirrorContext,
        copier: Copier,
        runners: LinkRunnerRegistry,
        late_writes: LateWriteWatcher,
    ) -> None:
        self._context = context
        self._copier = copier
        self._runners = runners
        self._late_writes = late_writes
        self.latest: dict[str, LinkStatus] = {}
        """The latest status of each link that this broker runs, without its clients."""
        self._problems: dict[str, list[Problem]] = {}
        context.actions[Action.STATUS] = lambda call: run_coroutine(self._respond(call))
        context.serve(
            _LINK_STATUS_CALL, lambda name: run_coroutine(self._status_with_clients(name))
        )
        context.serve(_LEADER_STATUS_CALL, lambda name: run_coroutine(self._leader_statuses(name)))
        context.serve(_CONFIRM_LEADERS_CALL, lambda name: run_coroutine(self._confirm(name)))

    def problems(self) -> Iterator[Problem]:
        for name, problems in self._problems.items():
            yield from problems
            yield from self._late_writes.problems(name)

    async def run(self, name: str) -> None:
        """Collect the link's status and problems until cancelled."""
        clock = self._context.clock
        last_healthy_ms = last_synced_ms = clock.now_ms()
        try:
            while True:
                is_lasting = clock.now_ms() - last_healthy_ms > UNHEALTHY_GRACE_MS
                try:
                    link_status = self.latest[name] = await run_coroutine(self._collect(name))
                    if not (link_status.problems or status.unhealthy_topics(link_status)):
                        last_healthy_ms = (
                            clock.now_ms() + _collect_interval_ms(link_status) - INTERVAL_MS
                        )
                    if not link_status.is_syncing:
                        last_synced_ms = clock.now_ms()
                    error = self._runners.of(name).error
                    self._problems[name] = [*status.link_problems(link_status, error, is_lasting)]
                    self._problems[name] += self._write_denying_acl_problems(link_status)
                except ProtocolError:  # the link starts or ends, or its runner has failed
                    self.latest.pop(name, None)
                    if clock.now_ms() - last_synced_ms > UNHEALTHY_GRACE_MS:
                        self._problems[name] = [status.not_running_problem(name)]
                await asyncio.sleep(_collect_interval_ms(self.latest.get(name)) / 1000)
        finally:
            self.latest.pop(name, None)
            self._problems.pop(name, None)

    def _write_denying_acl_problems(self, link_status: LinkStatus) -> Iterator[Problem]:
        """Yield a problem if an ACL that only this cluster has denies all users writing to the
        copies.

        If the link does not synchronize ACLs, the source's ACLs are unknown, so every such ACL is
        reported.
        """
        denied_locally = {
            name
            for difference in link_status.differences
            if difference.text.startswith(DENIED_ONLY_HERE_TEXT)
            for name in difference.names
        }
        if not denied_locally and (
            link_status.link.syncs_rights or not self._context.has_authorizer
        ):
            return
        denials = filter(stops_all_writes, self._context.state.acls)
        local_denials = [
            acl
            for acl in denials
            if acl.name in denied_locally or not link_status.link.syncs_rights
        ]
        if denial := describe_write_denial(
            local_denials, sorted(copy.name for copy in link_status.copies)
        ):
            cause = f"producers would fail after a switch of the mirror '{link_status.link.name}'"
            yield Problem.with_steps(ProblemKind.MIRROR_BEHIND, f"{cause}: {denial[0]}", denial[1])

    async def _respond(self, call: AdminCall) -> LinkStatus:
        """Serve `ottla mirror status`: ask the runner, and keep the requested topics that the user
        may see.
        """
        selection = call.arguments(Selection)
        self._context.link(selection.name)
        parsed = await self._context.call_link_runner(_LINK_STATUS_CALL, selection.name)
        topics = _decode_topic_statuses(parsed.pop("topics"))
        link_status = status.status_visible_to_caller(
            call, replace(from_json(LinkStatus, parsed), topics=topics)
        )
        if not (names := set(selection.topics)):
            return link_status
        if unknown := names - {topic.name for topic in link_status.topics}:
            raise no_such_topic_error(selection.name, min(unknown))
        selected = tuple(topic for topic in link_status.topics if topic.name in names)
        differences = tuple(
            difference
            for difference in link_status.differences
            if status.concerns_topics(difference, names)
        )
        clients = link_status.clients
        if clients:
            clients = tuple(
                client for client in clients if not client.topics or names & {*client.topics}
            )
        return replace(link_status, topics=selected, differences=differences, clients=clients)

    async def _status_with_clients(self, name: str) -> LinkStatus:
        """Return a fresh status, with the source's clients and any findings since a promotion or
        failover.
        """
        clients = await self._runners.of(name).clients()
        after_switch = [
            Difference(kind=LINK, severity=PROBLEM, text=problem.cause, remedy=problem.remedy)
            for problem in self._late_writes.problems(name)
        ]
        if self._late_writes.is_reversed(name):  # the source's copies would look like clients
            clients = clients and tuple(client for client in clients if client.members)
            after_switch += as_notes(
                LINK, ["The link is reversed: the source follows this cluster."]
            )
        else:
            for difference in differences_at_failover(self._context.link(name)):
                after_switch += as_notes(difference.kind, [f"At the failover: {difference.text}"])
        return replace(await self._collect(name, after_switch, confirms=True), clients=clients)

    async def differences(self, name: str, topics: Sequence[str]) -> list[Difference]:
        """Return the differences that concern these topics, or all if `topics` is empty.

        Raises ProtocolError.
        """
        link_status = await self._collect(name)
        return [
            difference
            for difference in link_status.differences
            if status.concerns_topics(difference, topics)
        ]

    async def _collect(
        self, name: str, after_switch: Sequence[Difference] = (), *, confirms: bool = False
    ) -> LinkStatus:
        """Collect the link's status from all live brokers.

        With `confirms`, each broker first checks that it fetches from the source's current leaders.
        If too few of the source's brokers respond to that check, the lag is reported as unknown.
        """
        context = self._context

        async def fetch_from_broker(broker_id: int) -> Sequence[TopicStatus]:
            confirmation_error = ""
            if confirms:
                with contextlib.suppress(ProtocolError):  # Ottla 0.5 does not know the call
                    confirmation_error = await context.call(
                        broker_id, _CONFIRM_LEADERS_CALL, name, LEADER_CALL_MS_MAX
                    )
            try:
                topic_statuses = _decode_topic_statuses(
                    await context.call(broker_id, _LEADER_STATUS_CALL, name, LEADER_CALL_MS_MAX)
                )
            except ProtocolError:  # the lag of its partitions is then unknown
                return []
            return (
                [
                    status.with_unknown_lag(topic_status, confirmation_error)
                    for topic_status in topic_statuses
                ]
                if confirmation_error
                else topic_statuses
            )

        live = [i for i, broker in context.state.brokers.items() if not broker.fenced]
        parts = defaultdict(list)
        for reported in await gather_or_cancel(*map(fetch_from_broker, live)):
            for part in reported:
                parts[part.name].append(part)
        link, runner, topics = context.link(name), self._runners.of(name), []
        for copy in paced(context.state.topics_of_link(name)):
            if (topic := context.state.topics.get(copy.topic_id)) is not None:
                stored = TopicStatus(
                    name=topic.name,
                    state=copy.state.value,
                    partition_count=len(topic.partitions),
                    reason=copy.reason or runner.topic_errors.get(topic.name, ""),
                )
                topics.append(
                    status.topic_status(stored, parts[topic.name], name, is_paused=link.is_paused)
                )
        found = LinkStatus(
            link=describe_link(link),
            topics=tuple(sorted(topics, key=lambda topic_status: topic_status.name)),
            skipped_topics=tuple(sorted(runner.skipped)),
            is_syncing=runner.is_syncing,
        )
        link_differences = [*after_switch, *runner.differences()]
        return status.with_differences(found, link_differences, context.schemas_topic)

    async def _confirm(self, name: str) -> str:
        """Check that this broker fetches from the source's current leaders.

        Return why not, or "".
        """
        parts = await self._leader_statuses(name)
        if all(part.lag_records is None or part.is_first_copy for part in parts):
            return ""  # their status does not claim that they have caught up
        return await self._copier.confirm(name)

    async def _leader_statuses(self, name: str) -> list[TopicStatus]:
        """Return a status for each topic, summed over the partitions that this broker leads."""
        parts = defaultdict(list)
        for report in paced(self._copier.reports(name)):
            if (copy := self._context.state.mirrored_topics.get(report.topic_id)) is not None:
                parts[report.topic].append(status.partition_status(report, copy.since_timestamp_ms))
        return [status.sum_statuses(topic_parts) for topic_parts in paced(parts.values())]


def _collect_interval_ms(link_status: LinkStatus | None) -> int:
    if link_status is None or link_status.problems or not link_status.has_caught_up(0):
        return INTERVAL_MS
    count = sum(topic.partition_count for topic in link_status.topics)
    return max(INTERVAL_MS, min(count * COLLECT_INTERVAL_MS_PER_PARTITION, COLLECT_INTERVAL_MS_MAX))


def no_such_topic_error(link: str, topic: str) -> ProtocolError:
    return ProtocolError(
        ErrorCode.RESOURCE_NOT_FOUND,
        f"the mirror '{link}' has no topic '{shown(topic)}': 'ottla mirror status {link}' shows "
        "its topics",
    )


def _decode_topic_statuses(parsed: Sequence[Any]) -> tuple[TopicStatus, ...]:
    return tuple(from_json(TopicStatus, item) for item in paced(parsed))
