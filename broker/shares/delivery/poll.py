"""Serves a ShareFetch request: acquires records, and waits for them if there are none.

A *share partition* is one partition as one share group (KIP-932) consumes it. The share coordinator
stores its state. A *round* is one read or write of that state. A successful round *confirms* that
nobody has reset the state. A *turn* is one iteration of the event loop.

To *poll* a partition is to check it for records. An *idle* partition had nothing to deliver, and
fetches skip it until it changes.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator
from itertools import count
from typing import Final

from broker.shares.delivery.loaded import LoadedSharePartitions
from broker.shares.delivery.partition import SharePartition
from broker.shares.delivery.reading import ResponseBudget
from broker.shares.delivery.sessions import (
    PartitionResult,
    PartitionResults,
    SessionPartition,
    ShareRequest,
    ShareSession,
)
from ottla.core.errors import ErrorCode, ProtocolError

RECONFIRM_AFTER_FETCH_GAP_MS: Final = 1_000
"""A member that did not fetch for this long may have left and joined its group."""
STATE_CONFIRMATION_TTL_MS: Final = 30_000
"""How long the state counts as confirmed for a member that fetches without a pause."""
CONFIRMATION_WAIT_MS_MAX: Final = 500
"""How long a fetch that follows a pause of RECONFIRM_AFTER_FETCH_GAP_MS waits until all its
partitions are confirmed, within its `max_wait_ms`. Otherwise the response would have only the
partition that is confirmed first.
"""
UNREADY_PARTITION_WAIT_MS_MAX: Final = 4_000
"""How long after `max_wait_ms` a fetch without records waits for partitions that are not ready."""
OPENED_PER_TURN: Final = 100
"""How many partitions that are new to the session are opened in one turn of the loop."""
POLLED_PER_TURN: Final = 100
"""How many partitions are checked for records in one turn.

If any has records, the fetch responds without checking the rest.
"""

_arrival_order_counter: Final = count()


class PendingFetch:
    """One fetch that may wait for records. It reads only those partitions of its session that have
    changed.

    Records are acquired only in the step that completes the response. A record's lock therefore
    never starts to expire while the response is still waiting.

    When an operator resets a group's offsets, the partition's leader is not notified. A reset
    requires an empty group, so only a member that joined afterwards could be served from the
    outdated state. The state is therefore confirmed with the share coordinator whenever a member
    may have just joined.

    The fetch adds its results to `results`, and calls `on_done` once.
    """

    def __init__(
        self,
        loaded: LoadedSharePartitions,
        session: ShareSession,
        request: ShareRequest,
        budget: ResponseBudget,
        results: PartitionResults,
        on_done: Callable[[], None],
    ) -> None:
        self._loaded = loaded
        self._session = session
        self._request = request
        self._budget = budget
        self._results = results
        self._on_done = on_done
        self._began_ms = loaded.clock.now_ms()
        self.rank = 0
        self._open_partitions: dict[SharePartition, SessionPartition] = {}
        self._unconfirmed: set[SharePartition] = set()  # see CONFIRMATION_WAIT_MS_MAX
        # The bytes that each partition could deliver, while the fetch waits for `min_bytes`.
        self._sizes: dict[SharePartition, int] = {}
        self._min_bytes = min(request.min_bytes, budget.size)
        self._confirmation_wait_ms = self._extra_wait_ms = 0
        self._timer: asyncio.Handle | None = None
        self._has_results = self._has_records = False
        self._is_done = False

    def start(self) -> None:
        """Choose the partitions to read, and how recent the confirmation of their state must be."""
        session, access_version = self._session, (self._loaded.version, self._request.identity)
        follows_pause = self._began_ms - session.fetched_ms >= RECONFIRM_AFTER_FETCH_GAP_MS
        age_ms_max = RECONFIRM_AFTER_FETCH_GAP_MS if follows_pause else STATE_CONFIRMATION_TTL_MS
        if follows_pause:
            self._confirmation_wait_ms = min(CONFIRMATION_WAIT_MS_MAX, self._request.max_wait_ms)
        is_confirmation_due = session.confirmed_ms <= self._began_ms - age_ms_max
        if is_confirmation_due:
            # Also confirm the partitions that are only halfway to being due. Otherwise they would
            # become due one by one, and each would cause a pass over all partitions.
            age_ms_max = min(age_ms_max, STATE_CONFIRMATION_TTL_MS // 2)
        if is_all := is_confirmation_due or access_version != session.access_version:
            session.access_version, session.confirmed_ms = access_version, self._began_ms
        self.rank, session.add_to_fetch = next(_arrival_order_counter), self._watch
        self._open_in_parts(
            iter(session.partitions_to_read(is_all=is_all)), self._began_ms - age_ms_max
        )

    def _watch(self, partition: SharePartition, entry: SessionPartition) -> None:
        """Add a partition that was idle and has changed during this fetch."""
        self._open_partitions[partition] = entry
        partition.waiters[self] = None

    def _open_in_parts(self, entries: Iterator[SessionPartition], confirmed_ms_min: int) -> None:
        """Open the session's partitions over several turns, and then wait for confirmations or
        poll.
        """
        if not self._open_next_partitions(entries, confirmed_ms_min):
            self._timer = asyncio.get_running_loop().call_soon(
                self._open_in_parts, entries, confirmed_ms_min
            )
            return
        if self._confirmation_wait_ms > 0 and not self._has_results:
            unconfirmed = (
                partition
                for partition in self._open_partitions
                if not self._is_confirmed(partition)
            )
            self._unconfirmed = {partition for partition in unconfirmed if partition.error is None}
        if not self._unconfirmed:
            self._poll_in_parts([*self._open_partitions], self._wait)
            return
        for partition in self._unconfirmed:
            partition.waiters[self] = None
        self._timer = asyncio.get_running_loop().call_later(
            self._confirmation_wait_ms / 1000, self._end_confirmation_wait
        )

    def on_confirmed(self, partition: SharePartition) -> None:
        if partition in self._unconfirmed and self._is_confirmed(partition):
            self._unconfirmed.remove(partition)
            if not self._unconfirmed:
                self._end_confirmation_wait()

    def _end_confirmation_wait(self) -> None:
        self._unconfirmed.clear()
        if self._timer is not None:
            self._timer.cancel()
        self._poll_in_parts([*self._open_partitions], self._wait)

    def _wait(self) -> None:
        """Respond if there are results.

        Otherwise wait for records until `max_wait_ms` has passed.
        """
        if self._has_results or not self._session.partitions:
            self.finish()
            return
        for partition in self._open_partitions:
            partition.waiters[self] = None
        left_ms = self._began_ms + self._request.max_wait_ms - self._loaded.clock.now_ms()
        if left_ms > 0:
            self._timer = asyncio.get_running_loop().call_later(left_ms / 1000, self._on_timeout)
        else:
            self._on_timeout()

    def on_change(self, partition: SharePartition) -> None:
        if self._unconfirmed:
            if partition.error is not None:
                self._end_confirmation_wait()
            return
        self._poll_partition(partition)
        self._acquire_if_min_bytes_reached()
        if self._has_results:
            self.finish()

    def finish(self) -> None:
        """End the fetch with the results so far. Further calls do nothing."""
        if self._is_done:
            return
        self._is_done = True
        self._unconfirmed.clear()
        if self._timer is not None:
            self._timer.cancel()
        for partition, entry in self._open_partitions.items():
            partition.waiters.pop(self, None)
            if entry.must_report and self._is_confirmed(partition):
                entry.must_report = self._result(entry).fetch_error is not None
        self._session.fetched_ms = self._loaded.clock.now_ms()
        self._session.interrupt = self._session.add_to_fetch = None
        self._on_done()

    def _open_next_partitions(
        self, entries: Iterator[SessionPartition], confirmed_ms_min: int
    ) -> bool:
        """Find the share partitions of the session. Return False if some are left."""
        openings_left = OPENED_PER_TURN
        for entry in entries:
            entry.unsubscribe()
            partition = entry.partition
            if partition is None or not partition.check_still_open():
                openings_left -= 1
                try:
                    self._check_access(entry)
                    partition = entry.partition = self._loaded.load(entry.key)
                except ProtocolError as error:
                    partition = entry.partition = None
                    self._fail(entry, error)
                else:
                    entry.awaited_state_sync_round = partition.stored.request_round()
            elif partition.stored.confirmed_ms <= confirmed_ms_min:
                next_round = partition.stored.request_round()
                # Keep waiting for the earlier round, if there is one. If a slow member waited for a
                # new round with each fetch, it would receive records only from partitions that its
                # own acknowledgements had just confirmed.
                entry.awaited_state_sync_round = entry.awaited_state_sync_round or next_round
            if partition is not None:
                self._open_partitions[partition] = entry
            if not openings_left:
                return False
        return True

    def _check_access(self, entry: SessionPartition) -> None:
        if self._request.check_topic is not None:
            self._request.check_topic(entry.key.topic_id)
        if self._request.check_leader is not None:
            self._request.check_leader(entry.key)

    def _is_confirmed(self, partition: SharePartition) -> bool:
        """Return whether the round that this member waits for has succeeded."""
        return partition.stored.confirmed_round >= (
            self._open_partitions[partition].awaited_state_sync_round or 1
        )

    def _poll_in_parts(self, remaining: list[SharePartition], then: Callable[[], None]) -> None:
        """Poll the partitions in groups of POLLED_PER_TURN until a group has records or none is
        left. Then call `then`.
        """
        part, remaining = remaining[:POLLED_PER_TURN], remaining[POLLED_PER_TURN:]
        self._poll_each(part)
        self._acquire_if_min_bytes_reached()
        if self._is_done:
            return
        if self._has_records or not remaining:
            then()
            return
        for partition in part:
            if partition in self._open_partitions:
                partition.waiters[self] = None
        self._timer = asyncio.get_running_loop().call_soon(self._poll_in_parts, remaining, then)

    def _poll_each(self, partitions: Iterable[SharePartition]) -> None:
        for partition in partitions:
            if self._budget.is_spent:
                break
            self._poll_partition(partition)

    def _poll_partition(self, partition: SharePartition) -> None:
        """Acquire records, or only measure them while the fetch waits for `min_bytes`."""
        entry = self._open_partitions.get(partition)
        if entry is None:
            return  # The partition has become idle.
        is_open = (
            partition.check_still_open()
        )  # closing calls `on_change`, which may finish the poll
        if self._is_done:
            return
        if not is_open:
            self._fail(entry, partition.error)
            return
        try:
            self._check_access(entry)
            if not self._is_confirmed(partition):
                return
            entry.awaited_state_sync_round = None
            if partition.is_drained():
                self._make_idle(partition, entry)
                return
            if self._min_bytes > 1:
                self._sizes[partition] = partition.available_bytes(self._min_bytes)
                return
            delivery = partition.acquire(self._session.member, self._budget)
        except ProtocolError as error:
            self._fail(entry, error)
            return
        if delivery is not None:
            self._result(entry).delivery = delivery
            self._has_results = self._has_records = True
            entry.rank = next(self._session.ranks)  # the next fetch reads the others first

    def _make_idle(self, partition: SharePartition, entry: SessionPartition) -> None:
        """Make a partition without records idle, unless its error has yet to be reported."""
        self._sizes.pop(partition, None)
        if entry.must_report and self._result(entry).fetch_error is not None:
            return
        entry.must_report = False
        del self._open_partitions[partition]
        partition.waiters.pop(self, None)
        entry.make_idle(partition)

    def _acquire_if_min_bytes_reached(self) -> None:
        """Stop measuring and acquire records, once `min_bytes` are available or there is
        a result.
        """
        if self._min_bytes > 1 and (
            self._has_results or sum(self._sizes.values()) >= self._min_bytes
        ):
            self._min_bytes = 1
            self._poll_each([*self._open_partitions])

    def _on_timeout(self) -> None:
        self._min_bytes = 1
        self._poll_in_parts([*self._open_partitions], self._end_or_wait_longer)

    def _end_or_wait_longer(self) -> None:
        """End the fetch after its timeout, or wait longer for partitions that are unconfirmed or
        reading.
        """
        unconfirmed = [
            entry
            for partition, entry in self._open_partitions.items()
            if not self._is_confirmed(partition)
        ]
        if self._has_results or not (
            unconfirmed or any(partition.is_reading for partition in self._open_partitions)
        ):
            self.finish()
        elif self._extra_wait_ms < UNREADY_PARTITION_WAIT_MS_MAX:
            delay_ms = min(self._extra_wait_ms + 2, 250)
            self._extra_wait_ms += delay_ms
            self._timer = asyncio.get_running_loop().call_later(delay_ms / 1000, self._on_timeout)
        else:
            # Clients retry after this code. Java's consumer fails on COORDINATOR_NOT_AVAILABLE.
            error = ProtocolError(
                ErrorCode.NOT_LEADER_OR_FOLLOWER, "the leader waits for the share coordinator"
            )
            for entry in unconfirmed:
                self._fail(entry, error)
            self.finish()

    def _fail(self, entry: SessionPartition, error: ProtocolError | None) -> None:
        self._result(entry).fetch_error = error
        entry.must_report = self._has_results = True

    def _result(self, entry: SessionPartition) -> PartitionResult:
        return self._results.setdefault(entry.key, PartitionResult())
