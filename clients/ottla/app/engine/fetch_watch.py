"""Distinguishes an idle partition from one whose fetches fail, by requesting its end offset.

In both cases the consumer's polls are empty and its fetch position does not move. If the
partition's end offset is beyond that position, or cannot be read, the partition is reported to
`Stalls`, which feeds the app's health check.
"""

from __future__ import annotations

from concurrent.futures import Future
from typing import Any, Final

from confluent_kafka import IsolationLevel, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]

from ottla.app.engine.partition_queue import Partition
from ottla.app.stalls import Stalls

_REQUEST_TIMEOUT_SECONDS: Final = 5.0


class FetchWatch:
    """Reports partitions whose fetches fail. It runs on the member's thread, and never blocks."""

    def __init__(self, admin: AdminClient, stalls: Stalls, isolation: str) -> None:
        self._admin = admin
        self._stalls = stalls
        self._isolation = IsolationLevel[isolation.upper()]
        self._positions: dict[Partition, int] = {}
        self._ends: dict[TopicPartition, Future[Any]] = {}

    def on_empty_poll(self) -> None:
        """Compare each fetch position that has not moved with the end offset of its partition.

        Only an empty poll is evidence, since a consumer with queued records may not fetch a
        partition for a long time.
        """
        # `stalls.positions` is a new dictionary each time the consumer's positions are reported.
        stalls, previous_positions = self._stalls, self._positions
        if stalls.positions is previous_positions or not all(
            future.done() for future in self._ends.values()
        ):
            return
        self._positions = stalls.positions
        end_offsets = {
            (requested.topic, requested.partition): response.result().offset
            for requested, response in self._ends.items()
            if response.exception() is None
        }
        unchanged = []
        for partition, offset in self._positions.items():
            problem = None
            if previous_positions.get(partition) == offset and partition not in stalls.paused:
                unchanged.append(TopicPartition(*partition))
                if partition not in end_offsets or end_offsets[partition] > offset:
                    problem = f"it cannot fetch {partition[0]}-{partition[1]}; see its leader's log"
            # A text reports a problem of the partition, and None clears it.
            stalls.note(partition, problem)
        self._ends = {}
        if unchanged:
            latest: OffsetSpec = OffsetSpec.latest()  # type: ignore[no-untyped-call]
            self._ends = self._admin.list_offsets(
                dict.fromkeys(unchanged, latest),
                isolation_level=self._isolation,
                request_timeout=_REQUEST_TIMEOUT_SECONDS,
            )
