"""Reads, searches and decodes a topic's records for a user of the console or the HTTP API.

Fetches, batches and results all have size limits, because many requests share one process.
"""

from __future__ import annotations

import random
import time
from collections.abc import Iterator, Mapping
from datetime import tzinfo
from typing import Final

from broker.web.clients import OPERATION_MS_MAX
from broker.web.records.schemas import UserSchemas
from broker.web.user_request import UserRequest
from ottla.client.consuming.fetcher import ConsumerRecord, Fetcher
from ottla.client.consuming.open_transactions import wait_until_stable
from ottla.client.model import IsolationLevel, OffsetSpec
from ottla.core.errors import ConfigError
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.text.positions import Position, parse_position
from ottla.record.batch import BatchHeader
from ottla.tools.search import Decoder, Filter, Scan, Schemas, TopicLog
from ottla.tools.search.offsets import offsets_at
from ottla.tools.search.scan import size_of

FETCH_BYTES: Final = 512 * 1024
"""The most bytes to fetch from one broker at a time. A larger batch still arrives."""
PARTITION_FETCH_BYTES: Final = 64 * 1024
BATCH_BYTES_MAX: Final = 16 * 1024 * 1024
"""The most bytes of one decompressed batch."""
RESULT_BYTES_MAX: Final = 1024 * 1024
"""The size limit of one result. The record that reaches the limit is still included."""
HEADERS_PER_RECORD_MAX: Final = 5_000
"""The most headers of one record."""
_POLL_WAIT_MS: Final = 200


SEARCH_SECONDS: Final = 2.0
"""The time limit for one call of `find`, without its wait."""


def decoder_for(
    user: UserRequest,
    schemas: Schemas,
    topic: str,
    schema_text: str = "",
    value_format: str = "auto",
) -> Decoder:
    source = UserSchemas(user, schemas.topic)
    return Decoder(topic, None, schemas, schema_text, value_format, source)


class UserTopicReader(TopicLog):
    """Reads one topic for one user.

    After `assign`, it also follows partitions as a consumer does.
    """

    batch_bytes_max = BATCH_BYTES_MAX
    headers_max = HEADERS_PER_RECORD_MAX

    def __init__(
        self,
        user: UserRequest,
        topic: str,
        isolation: IsolationLevel = IsolationLevel.READ_COMMITTED,
    ) -> None:
        user.require(Operation.READ, ResourceType.TOPIC, topic)
        user.topic(topic)
        super().__init__(user.cluster, topic, isolation)
        self.left = 0
        """How many offsets the last `find` did not reach."""
        # A long poll can stay in flight after the request has ended, so fetches use separate
        # connections.
        self._fetch_cluster = user.new_cluster()
        self._fetcher = self._new_fetcher()

    def position(self, text: str, zone: tzinfo | None = None) -> Position:
        """Parse a position that a user has typed, such as an offset, a time or `earliest`."""
        now_ms = time.time_ns() // 1_000_000
        return parse_position(text, now_ms=now_ms, zone=zone, partitions=len(self.partitions))

    def positions(self, position: Position, ranges: Mapping[int, range]) -> dict[int, int]:
        """Return the offset of `position` in each partition.

        Raises ConfigError if counting the last records takes longer than OPERATION_MS_MAX.
        """
        deadline_ms = self._cluster.now_ms() + OPERATION_MS_MAX

        def check_time(scan: Scan) -> None:
            if self._cluster.now_ms() > deadline_ms:
                raise ConfigError(
                    f"counting the last records takes more than {OPERATION_MS_MAX // 1000} s; "
                    "choose fewer records or partitions, or name a time or an offset"
                )

        return offsets_at(self, position, ranges, check_time)

    def wait_for_transactions(self, ends: Mapping[int, int], wait_ms: int, advice: str) -> None:
        """Wait until this reader can read all records below `ends`.

        Raises OpenTransactionError with `advice` after `wait_ms`.
        """
        if self.held_back:
            keys = {(self.topic, index): end for index, end in ends.items()}
            wait_until_stable(self._cluster, keys, wait_ms, advice=advice)

    def assign(self, positions: Mapping[int, int]) -> None:
        """Begin to read at these offsets."""
        self._fetcher.assign({})  # frees its batches
        self._fetch_cluster.close()
        self._fetch_cluster.stale = True
        self._fetcher = self._new_fetcher()
        # The order is random. In a fixed order, a backlog in the first partitions would starve the
        # others.
        indexes = random.sample([*positions], len(positions))
        self._fetcher.assign({(self.topic, index): positions[index] for index in indexes})

    def cursor(self) -> dict[int, int]:
        """Return the offset of the next record in each assigned partition."""
        return {index: offset for (_, index), offset in self._fetcher.positions().items()}

    def read_records(
        self, limit: int, ends: Mapping[int, int], wait_ms: int
    ) -> list[ConsumerRecord]:
        """Return the next records: up to `limit`, RESULT_BYTES_MAX, or the offsets in `ends`.

        If there are none, wait up to `wait_ms` for new ones.
        """
        records: list[ConsumerRecord] = []
        size_bytes = 0
        begun_ms = self._fetch_cluster.now_ms()
        while len(records) < limit and size_bytes < RESULT_BYTES_MAX:
            polled = self._fetcher.poll(1, 0) if records else []
            if not polled:
                passed_ms = self._fetch_cluster.now_ms() - begun_ms
                is_behind = any(offset < ends.get(i, 0) for i, offset in self.cursor().items())
                if is_behind and passed_ms < (_POLL_WAIT_MS if records else OPERATION_MS_MAX):
                    polled = self._fetcher.poll(1, _POLL_WAIT_MS)
                elif not records and passed_ms < wait_ms:
                    polled = self._fetcher.poll(1, min(wait_ms - passed_ms, 1_000))
                else:
                    if is_behind and not records:
                        self._fetcher.check_readable()
                    break
            records += polled
            size_bytes += sum(map(size_of, polled))
        return records

    def find(self, wanted: Filter, limit: int, wait_ms: int) -> list[ConsumerRecord]:
        """Return the next records that match `wanted`, as `read_records` does.

        If the search stops before the end, `left` counts the remaining offsets.
        """
        deadline_ms = self._fetch_cluster.now_ms() + wait_ms
        while True:
            cursor = self.cursor()
            ranges = {
                i: range(cursor[i], offsets.stop) for i, offsets in self.ranges([*cursor]).items()
            }
            if any(ranges.values()):
                wanted.refresh()
            scan = Scan(self, ranges, wanted)
            records = scan.step(limit, SEARCH_SECONDS, RESULT_BYTES_MAX)
            self.left = scan.left
            self.assign(scan.cursor)
            wait_ms = deadline_ms - self._fetch_cluster.now_ms()
            # `read_records` only waits for a new record here. The next round searches that record.
            if records or scan.left or wait_ms <= 0 or not self.read_records(1, {}, wait_ms):
                return records
            self.assign(scan.cursor)
            self._fetch_cluster.pause(_POLL_WAIT_MS // 2)  # lets records accumulate for one search

    def _new_fetcher(self) -> Fetcher:
        return Fetcher(
            self._fetch_cluster,
            reset=OffsetSpec.EARLIEST,
            isolation=self.isolation,
            fetch_bytes=FETCH_BYTES,
            partition_bytes=PARTITION_FETCH_BYTES,
            unpack=self._unpack,
            frugal=True,
        )

    def _unpack(
        self, data: memoryview, at: int, header: BatchHeader, offset: int
    ) -> Iterator[ConsumerRecord]:
        batch = data[at : at + header.size]
        # The partition -1 is a placeholder, which the fetcher replaces.
        return self.records(-1, batch, self.unpack(batch), range(offset, header.next_offset))
