"""Serves the share group requests that need both the group coordinator and the share coordinator.

The group coordinator manages the members. The share coordinator stores a delivery *state* for each
partition that a group consumes. A *job* is a task that creates, resets or deletes a group's states.
A *tool* is an administrative client.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Mapping
from functools import partial
from itertools import islice
from typing import Any, Final, Protocol

from broker.coordinators.groups.kind import KindSpecificRequest, TopicsView
from broker.coordinators.groups.modern.group import JOIN_MEMBER_EPOCH
from broker.shares.groups.requests import (
    FinishShareStateChanges,
    ListShareGroupTopics,
    PlanOffsetReset,
    PlanShareStateChanges,
    PlanStateDeletion,
    ShareHeartbeat,
    ShareHeartbeatResult,
    ShareStateChanges,
)
from broker.shares.state.interfaces import SharePartitionKey, ShareState, ShareStates
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid
from storage.process.slicing import paced, run_coroutine

WAIT_SECONDS_MAX: Final = 5.0
"""How long a job waits for the earlier jobs of its group."""
logger = logging.getLogger(__name__)
FIRST_STATE_EPOCH: Final = 0
"""The state epoch of a first initialization. It is below the epoch of every reset, so a repeated or
delayed initialization replaces no state.
"""
IN_FLIGHT_CALLS_MAX: Final = 100
"""The most calls to the share coordinator that one request or job has in flight."""


class PerGroupJobQueue:
    """Runs at most one job for each share group, so that the calls of two jobs never interleave."""

    def __init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[Any]] = {}

    def start_if_idle(self, group_id: str, job: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Start a job in the background, unless the group has one."""
        if group_id not in self._tasks:
            self._start(group_id, job())

    async def run[ResultT](
        self, group_id: str, job: Callable[[], Coroutine[Any, Any, ResultT]]
    ) -> ResultT:
        """Run a job after the earlier ones.

        Raises COORDINATOR_LOAD_IN_PROGRESS if these take too long, and NOT_COORDINATOR if `cancel`
        ends the job.
        """
        try:
            async with asyncio.timeout(WAIT_SECONDS_MAX):
                while group_id in self._tasks:
                    await asyncio.wait([self._tasks[group_id]])
        except TimeoutError:
            raise ProtocolError(
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the group waits for its share coordinator"
            ) from None
        task = self._start(group_id, job())
        try:
            await asyncio.wait([task])
        finally:
            task.cancel()
        if task.cancelled():
            raise ProtocolError(ErrorCode.NOT_COORDINATOR, "the coordinator of the group changed")
        return task.result()

    def cancel(self, is_affected: Callable[[str], bool]) -> None:
        """End the jobs of the groups whose coordinator has changed."""
        for group_id, task in self._tasks.items():
            if is_affected(group_id):
                task.cancel()

    def _start[ResultT](
        self, group_id: str, job: Coroutine[Any, Any, ResultT]
    ) -> asyncio.Task[ResultT]:
        task = self._tasks[group_id] = asyncio.create_task(run_coroutine(job))
        # A job that is cancelled at once has not begun, so its coroutine must be closed.
        task.add_done_callback(lambda _: job.close())
        task.add_done_callback(lambda _: self._tasks.pop(group_id))
        return task


class GroupCoordinatorLike(Protocol):
    """The part of GroupCoordinator that this module needs."""

    def ask[ResultT](self, request: KindSpecificRequest[ResultT]) -> asyncio.Future[ResultT]: ...

    def topics_view(self) -> TopicsView: ...


class ShareGroups:
    """Carries out the plans of share groups at the share coordinator.

    state_plans.py decides what must be done, and this module does it. A heartbeat starts the
    initialization of missing states, so later heartbeats retry it after a failure. A failed reset
    or deletion is retried by the tool that requested it.

    All methods may raise the errors of both coordinators.
    """

    def __init__(self, groups: GroupCoordinatorLike, states: ShareStates) -> None:
        self._groups = groups
        self._states = states
        self.jobs = PerGroupJobQueue()
        self._closed_to_joins: set[str] = set()
        """The groups whose states a tool is changing.

        Joins are refused, because a new member would consume from the old state.
        """

    # ---- members

    def heartbeat(self, request: ShareHeartbeat) -> asyncio.Future[ShareHeartbeatResult]:
        """Decide a heartbeat at once. The response does not wait for the share coordinator."""
        if request.member_epoch == JOIN_MEMBER_EPOCH and request.group_id in self._closed_to_joins:
            raise ProtocolError(
                ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, "the offsets of the group are being changed"
            )
        future = self._groups.ask(request)
        future.add_done_callback(partial(self._on_heartbeat, request.group_id))
        return future

    def _on_heartbeat(self, group_id: str, future: asyncio.Future[ShareHeartbeatResult]) -> None:
        if (
            not future.cancelled()
            and future.exception() is None
            and future.result().needs_state_planning
        ):
            self.jobs.start_if_idle(group_id, partial(self._initialize_states, group_id))

    async def _initialize_states(self, group_id: str) -> None:
        try:
            await self._execute_state_changes(
                group_id, await self._groups.ask(PlanShareStateChanges(group_id))
            )
        except ProtocolError as error:
            logger.warning(
                "share group %s cannot initialize its partitions yet: %s", group_id, error
            )

    # ---- tools

    async def read_states(
        self, group_id: str, is_wanted: Callable[[str, int], bool]
    ) -> dict[SharePartitionKey, ShareState]:
        """Return the group's states. `is_wanted` selects them by topic name and partition."""
        topics = await self._groups.ask(ListShareGroupTopics(group_id))
        keys = (
            SharePartitionKey(group_id, topic_id, index)
            for topic_id, topic in topics.items()
            for index in paced(range(topic.initialized_partition_count))
            if is_wanted(topic.name, index)
        )
        states = await _call_for_each_key(
            self._states.read_summary, keys, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        )
        return {key: state for key, state in states.items() if state is not None}

    async def reset(
        self, group_id: str, start_offsets: Mapping[SharePartitionKey, int | None]
    ) -> None:
        """Replace states with empty ones. With None, share.auto.offset.reset decides again.

        Raises the errors of `PlanOffsetReset`. After an error, some partitions may have been reset.
        """
        await self._run_admin_job(group_id, partial(self._reset, group_id, start_offsets))

    async def _reset(
        self, group_id: str, start_offsets: Mapping[SharePartitionKey, int | None]
    ) -> None:
        names = self._groups.topics_view().names
        topics = frozenset(names[key.topic_id] for key in start_offsets if key.topic_id in names)
        work = ShareStateChanges()
        while work.reset_epoch is None:  # twice if a deletion is unfinished
            work = await self._groups.ask(PlanOffsetReset(group_id, topics))
            await self._execute_state_changes(group_id, work)
        # A delayed reset of a deleted group with the same id may have left a higher state epoch.
        stored = await _call_for_each_key(self._states.read_summary, start_offsets)
        state_epoch = max([work.reset_epoch, *(s.state_epoch + 1 for s in stored.values() if s)])
        await _call_for_each_key(
            lambda key: self._states.initialize(key, state_epoch, start_offsets[key]), start_offsets
        )

    async def delete_offsets(self, group_id: str, topic_ids: frozenset[Uuid]) -> set[Uuid]:
        """Delete the states of topics, and return the topics that had some.

        Raises the errors of `PlanStateDeletion`.
        """
        return await self._run_admin_job(
            group_id, partial(self._delete_states, group_id, topic_ids)
        )

    async def delete(self, group_id: str, delete_records: Callable[[], Awaitable[object]]) -> None:
        """Delete all states of a group, and then its records."""

        async def job() -> None:
            await self._delete_states(group_id, None)
            await delete_records()

        await self._run_admin_job(group_id, job)

    async def _delete_states(self, group_id: str, topic_ids: frozenset[Uuid] | None) -> set[Uuid]:
        work = await self._groups.ask(PlanStateDeletion(group_id, topic_ids))
        await self._execute_state_changes(group_id, work)
        return set(work.deletions)

    async def _run_admin_job[ResultT](
        self, group_id: str, change: Callable[[], Awaitable[ResultT]]
    ) -> ResultT:
        """Run `change` as a job of the group, and refuse joins meanwhile."""

        async def job() -> ResultT:
            self._closed_to_joins.add(group_id)
            try:
                return await change()
            finally:
                self._closed_to_joins.remove(group_id)

        return await self.jobs.run(group_id, job)

    # ---- the share coordinator

    async def _execute_state_changes(self, group_id: str, work: ShareStateChanges) -> None:
        """Delete and initialize the planned states, and then record the work as done."""

        def initialize(key: SharePartitionKey) -> asyncio.Future[None]:
            _, start_offset = work.initializations[key.topic_id]
            return self._states.initialize(key, FIRST_STATE_EPOCH, start_offset)

        def keys(topics: Mapping[Uuid, range]) -> Iterable[SharePartitionKey]:
            return (
                SharePartitionKey(group_id, t, i) for t, indexes in topics.items() for i in indexes
            )

        needed = {topic_id: indexes for topic_id, (indexes, _) in work.initializations.items()}
        await _call_for_each_key(
            self._states.delete, keys(work.deletions), ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
        )
        await _call_for_each_key(initialize, keys(needed), ErrorCode.FENCED_STATE_EPOCH)
        await self._groups.ask(FinishShareStateChanges(group_id, work))


async def _call_for_each_key[ResultT](
    method: Callable[[SharePartitionKey], asyncio.Future[ResultT]],
    keys: Iterable[SharePartitionKey],
    harmless: ErrorCode | None = None,
) -> dict[SharePartitionKey, ResultT]:
    """Call `method` for each key. Raises any error but `harmless`, once no call is in flight."""
    results = {}
    remaining = iter(keys)
    while chunk := list(islice(remaining, IN_FLIGHT_CALLS_MAX)):
        outcomes = await asyncio.gather(*map(method, chunk), return_exceptions=True)
        for key, outcome in zip(chunk, outcomes, strict=True):
            if not isinstance(outcome, BaseException):
                results[key] = outcome
            elif not isinstance(outcome, ProtocolError) or outcome.code is not harmless:
                raise outcome
        await asyncio.sleep(0)  # local calls may all be done at once
    return results
