"""Removes the fetched records that `ottla dlt retry` has sent for other groups only."""

from __future__ import annotations

from confluent_kafka import Message

from ottla.app.engine.coverage import Coverage
from ottla.app.errors import UndecodableError
from ottla.app.records import headers_of
from ottla.dead_letters.redelivery import HEADER, checksum, read_redelivery


def records_for(group: str, records: list[Message], coverage: Coverage) -> list[Message]:
    """Return the records of one partition that `group` must handle. In doubt, a record stays."""
    repeated = set()
    for record in records:
        try:
            headers = headers_of(record)
        except UndecodableError:
            continue
        if not headers or headers[0][0] != HEADER:
            continue
        redelivery = read_redelivery(headers)
        if (
            redelivery is not None
            and group not in redelivery.groups
            and (redelivery.topic, redelivery.partition) == (record.topic(), record.partition())
            and redelivery.offset < (record.offset() or 0)
            and redelivery.checksum == checksum(record.key(), record.value())
            and coverage.has_received(redelivery.offset, is_compacted=redelivery.is_compacted)
        ):
            repeated.add(record.offset())
    return (
        [record for record in records if record.offset() not in repeated] if repeated else records
    )
