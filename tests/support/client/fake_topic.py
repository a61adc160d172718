"""A topic in memory for `ottla.tools.search`, and a registry's schemas without a cluster."""

from __future__ import annotations

import json

from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.protocol.messages.fetch_response import PartitionData
from ottla.record.batch import read_header
from ottla.record.build import BatchBuilder
from ottla.record.compression import Compression
from ottla.tools.search import Decoder, Scan, Schemas, TopicLog


def record(value=None, key=None, headers=(), *, partition=0, offset=0, timestamp=0):
    return ConsumerRecord("t", partition, offset, timestamp, key, value, tuple(headers))


def batch(records: list[ConsumerRecord], codec: Compression = Compression.NONE) -> bytes:
    builder = BatchBuilder()
    for one in records:
        delta = one.offset - records[0].offset
        builder.append(one.key, one.value, one.headers, one.timestamp, offset_delta=delta)
    return bytes(builder.build(base_offset=records[0].offset, compression=codec))


class FakeLog(TopicLog):
    """Responds as Kafka does: the first batch is whole, and the last may be cut."""

    def __init__(self, partitions: list[list[bytes]]) -> None:
        self.topic = "t"
        self.partitions = partitions
        self.fetched: list[int] = []
        self._gaps = {}

    def whole(self) -> dict[int, range]:
        ends = (read_header(one[-1]).next_offset if one else 0 for one in self.partitions)
        return dict(enumerate(map(range, ends)))

    def _request(self, index, offset, bytes_max):
        self.fetched.append(index)
        batches = [one for one in self.partitions[index] if read_header(one).last_offset >= offset]
        return PartitionData(records=b"".join(batches)[: max(bytes_max, len(batches[0]))])


def everything(scan: Scan) -> list[ConsumerRecord]:
    found = []
    while not scan.is_done:
        found += scan.step(1_000)
    return found


class FakeSchemas(Schemas):
    def refresh(self, cluster) -> bool:
        return True


def decoder(schemas: dict[int, object], topic: str = "t", **options) -> Decoder:
    """A schema that is "JSON" or "PROTOBUF" has that type. All others are Avro."""
    known = FakeSchemas()
    for number, schema in schemas.items():
        kind = schema if schema in ("JSON", "PROTOBUF") else None
        entry = {"id": number, "subject": f"s{number}", "version": 1, "schemaType": kind}
        known._apply_record(json.dumps({**entry, "schema": json.dumps(schema)}).encode())
    return Decoder(topic, object(), known, **options)
