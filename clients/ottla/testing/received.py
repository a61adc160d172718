"""The records that a topic has received during a test, and the search for the expected ones.

`Cluster.wait_for_record` and the related test helpers use this module. A *wait* is one call of such
a helper. Each record is returned by at most one wait, so two waits in a row return two different
records.
"""

from __future__ import annotations

import threading
from itertools import islice
from typing import Final

from ottla.core.errors import OttlaError
from ottla.core.identifiers import uuid_text
from ottla.testing.access import HelperClient
from ottla.testing.isolation import EndOffsetSnapshot
from ottla.testing.records import Expected, Record
from ottla.testing.waiting import NotYet, is_cancelled

RECORDS_MAX: Final = 1_000_000
BYTES_MAX: Final = 256 << 20
"""`RECORDS_MAX` and `BYTES_MAX` limit what the helpers read from one topic in one test."""


class ReceivedRecords:
    """The records that one topic has received since the offsets in `boundary`, which are those at
    the start of the test.
    """

    def __init__(self, topic: str, boundary: EndOffsetSnapshot) -> None:
        self.lock = threading.RLock()
        self.records: list[Record] = []
        self.returned: set[int] = set()
        """The indexes into `records` of the records that a wait has returned."""
        self.topic = topic
        self.has_existed = False
        self._boundary = boundary
        self._positions: dict[tuple[str, int], int] = {}
        self._bytes = 0

    def update(self, access: HelperClient) -> None:
        """Append the records that are new."""
        with self.lock:
            self._update(access)

    def update_to_end(self, access: HelperClient) -> None:
        """Append the records that are new. Raises NotYet if an open transaction hides some."""
        access.check_nothing_hidden([self.topic])
        self.update(access)

    def _update(self, access: HelperClient) -> None:
        ends = access.last_stable_offsets(access.partitions([self.topic]))
        if not ends:
            return
        self.has_existed = True
        topic_id = uuid_text(access.cluster.topics[self.topic].topic_id)
        ranges = {}
        for (topic, index), end in ends.items():
            start = self._positions.get((topic_id, index), self._boundary.offset(topic_id, index))
            ranges[topic, index] = range(start, max(start, end))
        new_records, size_bytes = [], self._bytes
        for record in access.read(ranges):
            new_records.append(record)
            size_bytes += len(record.key or b"") + len(record.value or b"")
            if size_bytes > BYTES_MAX or len(self.records) + len(new_records) > RECORDS_MAX:
                raise OttlaError(
                    f"this test has written more than {RECORDS_MAX:,} records or {BYTES_MAX >> 20} "
                    f"MiB to topic {self.topic!r}; read them with a consumer"
                )
        self.records += access.decode(new_records)
        self._bytes = size_bytes
        for (_, index), offsets in ranges.items():
            self._positions[topic_id, index] = offsets.stop


class RecordSearch:
    """The search of one helper call for its expected records. It compares each record once."""

    def __init__(self, received: ReceivedRecords, expected: Expected) -> None:
        self.expected = expected
        self._received = received
        self._compared_count = 0
        self._matching_indexes: list[int] = []

    def find(self, access: HelperClient) -> dict[int, Record]:
        """Return the matching records that no wait has returned, by their index."""
        self._received.update(access)
        records, returned = self._received.records, self._received.returned
        new = range(self._compared_count, len(records))
        self._matching_indexes += [
            index
            for index in new
            if index not in returned and self.expected.matches(records[index])
        ]
        self._compared_count = new.stop
        return {index: records[index] for index in self._matching_indexes if index not in returned}

    def take(self, access: HelperClient, count: int) -> list[Record]:
        """Return the first `count` records of `find`, and mark them as returned.

        Raises NotYet if there are fewer.
        """
        with self._received.lock:
            matches = dict(islice(self.find(access).items(), count))
            if len(matches) < count or is_cancelled():
                raise NotYet(self._describe_missing(access, len(matches), count))
            self._received.returned.update(matches)
        return list(matches.values())

    def _describe_missing(self, access: HelperClient, found: int, count: int) -> str:
        topic, returned_count = self._received.topic, len(self._received.returned)
        if topic not in access.cluster.topics:
            return f"topic {topic!r} does not exist"
        records = "no record" if count == 1 else f"{found} of {count} records"
        besides = (
            f", besides {returned_count} that earlier waits have returned" if returned_count else ""
        )
        return f"topic {topic!r} has {records}{self.expected}{besides}"
