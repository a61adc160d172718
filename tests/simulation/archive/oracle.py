"""What must hold of the archive, checked at each commit of a manifest and each write of the store.

It decodes the objects by itself, and compares them with the batches that the ledger saw committed.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple

from controller.metadata.state import ArchiveHead
from ottla.protocol.messages.delete_records_request import DeleteRecordsRequest
from ottla.record.batch import read_header
from ottla.record.control import ControlRecordType
from storage.archive import layout
from storage.compaction.erasure import without_records_below
from storage.generated.archive_pb2 import Extent, Head, Location, Manifest, Page, Partition, Topic
from storage.producers.markers import read_marker
from tests.simulation.records import Key, PartitionLedger

if TYPE_CHECKING:
    from tests.simulation.archive.world import ArchiveWorld

_Transaction = tuple[int, int]
"""Producer id and producer epoch, which rises with each transaction."""


class _Wrong(Exception):
    """An invariant does not hold."""


class _Named(NamedTuple):
    """The objects that a manifest names."""

    backed_up: frozenset[str]
    everything: frozenset[str]


class ArchiveOracle:
    """`manifest` is the committed one."""

    def __init__(self, world: ArchiveWorld) -> None:
        self.manifest = Manifest()
        self.deleted_to: Counter[Key] = Counter()
        """Up to here, somebody has asked to delete records."""
        self.lost: set[Key] = set()
        """The partitions that have begun anew, while the manifest still has their old records."""
        self._world = world
        self._ledger = world.ledger
        self._keys: dict[int, str] = {}
        """Of the committed manifests, by generation."""
        self._named: dict[str, _Named] = {}
        self._batches: defaultdict[Key, list[bytes]] = defaultdict(list)
        self._compared: set[tuple[Key, bytes]] = set()
        self._committed_before: dict[Key, int] = {}
        """The ends of the committed logs when `manifest` was committed."""
        self._open: dict[tuple[Key, int], _Transaction] = {}
        """By partition and producer id."""
        self._first_records: defaultdict[_Transaction, dict[Key, int]] = defaultdict(dict)
        self._commits: defaultdict[_Transaction, dict[Key, int]] = defaultdict(dict)
        self._aborts: defaultdict[_Transaction, dict[Key, int]] = defaultdict(dict)

    def partition(self, key: Key) -> Partition:
        for topic in self.manifest.topics:
            if topic.topic_id == key[0] and key[1] < len(topic.partitions):
                return topic.partitions[key[1]]
        return Partition()

    # ---- events

    def note_batch(self, key: Key, data: bytes) -> None:
        self._batches[key].append(data)
        header = read_header(data)
        if header.is_control and (marker := read_marker(data, 0, header)):
            if ended := self._open.pop((key, header.producer_id), None):
                is_commit = marker.control_type is ControlRecordType.COMMIT
                (self._commits if is_commit else self._aborts)[ended][key] = header.base_offset
        elif header.is_transactional:
            begun = self._open[key, header.producer_id] = header.producer_id, header.producer_epoch
            self._first_records[begun].setdefault(key, header.base_offset)

    def note_lost(self, key: Key) -> None:
        self.lost.add(key)
        self._batches.pop(key, None)
        self._committed_before.pop(key, None)

    def note_deletion(self, request: DeleteRecordsRequest) -> None:
        for topic in request.topics:
            for asked in topic.partitions:
                key = (
                    self._world.oracle.state.topic_ids.get(topic.name, b""),
                    asked.partition_index,
                )
                self.deleted_to[key] = max(self.deleted_to[key], asked.offset)

    def note_change(self, key: str, before: bytes | None, after: bytes | None) -> None:
        """The store has written or deleted an object."""
        generation = layout.generation_of(key)
        if before is not None and after is None:
            self._world.counts["archive: objects deleted"] += 1
            if (user := self._user_of(key)) is not None:
                self._ledger.fail(f"the object {key} is deleted, but {user} names it")
        elif before not in (None, after) and generation is not None:
            self._ledger.fail(f"the object {key} is written twice, with different contents")
        elif after is not None and generation is not None and "/heads/" in key:
            published = layout.decode(Head, key, after).manifest_key
            if published != self._keys.get(generation):
                self._ledger.fail(f"the manifest {published} is published, but is not committed")

    def note_head(self, head: ArchiveHead | None) -> None:
        """Called after each command of the metadata log."""
        if head is None or head.manifest_key == self._keys.get(self.manifest.generation):
            return
        try:
            self.check_local_logs()
            self._accept(head)
        except _Wrong as wrong:
            self._ledger.fail(f"manifest {head.generation}: {wrong}")

    # ---- checks

    def check_local_logs(self) -> None:
        """`deleted_to` of the ledger rises only with a committed manifest, or a request."""
        for key, ledger in self._ledger.partitions.items():
            for replica in ledger.replicas.values():
                if replica.log is not None and replica.log.log_start_offset > ledger.deleted_to:
                    self._ledger.fail(
                        f"{ledger.name}: broker {replica.broker_id} has deleted the offsets below "
                        f"{replica.log.log_start_offset}, but the archive ends at "
                        f"{self.partition(key).end_offset}"
                    )

    def unneeded(self) -> list[str]:
        """The objects that nothing names, apart from those of the last three manifests, and of
        those that are younger than the delay."""
        oldest = min(self.manifest.generation - 2, self.manifest.deletions.settled_generation)
        recent = [self._named[key] for number, key in self._keys.items() if number >= oldest]
        return [
            key
            for key in self._world.store.objects
            if (layout.generation_of(key) or oldest) < oldest
            and self._user_of(key) is None
            and not any(key in named.everything for named in recent)
        ]

    def _user_of(self, key: str) -> str | None:
        manifest = self.manifest
        if not manifest.generation:
            return None
        head_key = layout.head_key(manifest.cluster_id, manifest.generation)
        if key == head_key or key in self._named[self._keys[manifest.generation]].everything:
            return f"the committed manifest {manifest.generation}"
        for point in (*manifest.points, *manifest.deletions.expired_points):
            if key in self._named[point.manifest_key].backed_up:
                return f"the restore point {point.generation}"
        return None

    def _accept(self, head: ArchiveHead) -> None:
        counts, key = self._world.counts, head.manifest_key
        manifest = layout.decode(Manifest, key, self._object(key))
        if not manifest.generation == head.generation == self.manifest.generation + 1:
            raise _Wrong(f"it is committed after manifest {self.manifest.generation}")
        backed_up, everything = {key}, {key}
        if manifest.HasField("cluster_settings"):
            self._bytes(manifest.cluster_settings)
            backed_up.add(manifest.cluster_settings.key)
        for topic in manifest.topics:
            for index, partition in enumerate(topic.partitions):
                named = self._check_partition(topic, index, partition)
                (backed_up if topic.is_backed_up else everything).update(named)
        listed = {topic.topic_id for topic in manifest.topics}
        for topic in self.manifest.topics:
            if topic.topic_id not in listed and topic.topic_id in self._world.oracle.state.topics:
                raise _Wrong(f"it lacks the topic {topic.name}")
        self._keys[head.generation] = key
        self._named[key] = _Named(frozenset(backed_up), frozenset(backed_up | everything))
        before, self.manifest = self.manifest, manifest
        self._check_points(before)
        for place, ledger in self._ledger.partitions.items():
            if self._has_retention(place) and place not in self.lost:
                ledger.deleted_to = max(ledger.deleted_to, self.partition(place).end_offset)
            self._committed_before[place] = ledger.committed_end
        counts["archive: manifests"] += 1

    def _has_retention(self, key: Key) -> bool:
        return True

    def _check_partition(self, topic: Topic, index: int, partition: Partition) -> set[str]:
        """Returns the objects that it names."""
        key = (topic.topic_id, index)
        extents = [*self._extents(partition)]
        named = {extent.location.key for extent in (*partition.extents, *extents)}
        for one in named:
            self._object(one)
        ledger, before = self._ledger.of(*key), self.partition(key)
        if ledger is None:
            return named
        if key in self.lost:
            if not partition.end_offset:
                self.lost.remove(key)
            return named
        start, end = partition.start_offset, partition.end_offset
        where = f"{ledger.name} has the offsets {start} to {end}"
        if start < before.start_offset or end < before.end_offset:
            raise _Wrong(f"{where}, after {before.start_offset} to {before.end_offset}")
        if end > ledger.committed_end:
            raise _Wrong(f"{where}, but only {ledger.committed_end} are committed")
        if start > max(before.start_offset, self.deleted_to[key]):
            self._check_retention(topic, key, ledger, partition)
        offset = min(start, extents[0].base_offset) if extents else start
        for extent in extents:
            if extent.base_offset != offset:
                raise _Wrong(f"{where}, and its extent at {extent.base_offset} follows {offset}")
            self._compare(key, ledger, extent)
            offset = extent.end_offset
        if offset != end:
            raise _Wrong(f"{where}, but its extents end at {offset}")
        self._check_transactions(key, where, partition, extents)
        return named

    def _check_retention(
        self, topic: Topic, key: Key, ledger: PartitionLedger, partition: Partition
    ) -> None:
        """The start has risen, although nobody asked for it."""
        start, limit = partition.start_offset, int(topic.settings.get("retention.bytes", -1))
        if not topic.is_tiered:
            if start > ledger.deleted_to:
                raise _Wrong(f"{ledger.name} begins at {start}, and skips what was not archived")
            return
        size = sum(map(len, self._batches[key][bisect_right(ledger.bases, start) - 1 :]))
        if limit < 0 or size < limit:
            raise _Wrong(f"{ledger.name} keeps {size} bytes, and its retention.bytes is {limit}")
        self._world.counts["archive: starts raised by retention"] += 1

    def _compare(self, key: Key, ledger: PartitionLedger, extent: Extent) -> None:
        if (seen := (key, extent.SerializeToString())) in self._compared:
            return
        self._compared.add(seen)
        first = bisect_right(ledger.bases, extent.base_offset) - 1
        last = bisect_left(ledger.bases, extent.end_offset)
        batches, data = self._batches[key], self._bytes(extent.location)
        deleted = max(first, bisect_right(ledger.bases, self.deleted_to[key]) - 1)
        # Records may be missing if they were deleted during the upload.
        kept = b"".join(batches[deleted:last])
        # Repacking may have removed the deleted records of the first batch.
        forms = (kept, kept and without_records_below(kept, extent.base_offset))
        if not data.endswith(forms) or (deleted == first and data not in forms):
            raise _Wrong(
                f"{ledger.name}: the extent {extent.base_offset} to {extent.end_offset} differs "
                "from the committed log"
            )
        self._world.counts["archive: extents compared"] += 1

    def _check_transactions(
        self, key: Key, where: str, partition: Partition, extents: list[Extent]
    ) -> None:
        """Compares those that began above all deletions."""
        low, end = max(partition.start_offset, self.deleted_to[key]), partition.end_offset
        opened = {(one.producer_id, one.first_offset) for one in partition.open_transactions}
        aborted = {(one.producer_id, one.first_offset) for part in extents for one in part.aborted}
        for transaction, firsts in self._first_records.items():
            if low <= firsts.get(key, end) < end:
                is_aborted = self._aborts[transaction].get(key, end) < end
                is_open = not is_aborted and self._commits[transaction].get(key, end) >= end
                entry = (transaction[0], firsts[key])
                if (entry in opened, entry in aborted) != (is_open, is_aborted):
                    raise _Wrong(f"{where}, and the wrong state of transaction {transaction}")

    def _check_points(self, before: Manifest) -> None:
        manifest = self.manifest
        for point in manifest.points:
            if point.manifest_key != self._keys.get(point.generation):
                raise _Wrong(f"its point {point.generation} is no committed manifest")
        if before.points and not manifest.points:
            raise _Wrong("it has lost all restore points")
        if not manifest.points or manifest.points[-1].generation != manifest.generation:
            return
        if manifest.points[-1].lacks:
            self._world.counts["archive: partial points"] += 1
            return
        self._world.counts["archive: restore points"] += 1
        ends = {
            (topic.topic_id, index): partition.end_offset
            for topic in manifest.topics
            if topic.is_backed_up and topic.topic_id not in self._ledger.deleted
            for index, partition in enumerate(topic.partitions)
        }
        for key, end in ends.items():
            if end < self._committed_before.get(key, 0):
                name = self._ledger.partitions[key].name
                raise _Wrong(f"its point lacks records of {name} that were committed before it")
        self._check_whole(ends)

    def _check_whole(self, ends: Mapping[Key, int]) -> None:
        for transaction, firsts in self._first_records.items():
            commits = self._commits[transaction]
            found = {commits.get(key, ends[key]) < ends[key] for key in firsts if key in ends}
            if len(found) > 1:
                raise _Wrong(f"its point has a part of the committed transaction {transaction}")

    # ---- reading

    def _extents(self, partition: Partition) -> Iterator[Extent]:
        for entry in partition.extents:
            if entry.is_page:
                self._world.counts["archive: pages read"] += 1
                yield from Page.FromString(self._bytes(entry.location)).extents
            else:
                yield entry

    def _bytes(self, location: Location) -> bytes:
        return self._object(location.key)[location.position : location.position + location.size]

    def _object(self, key: str) -> bytes:
        if key not in self._world.store.objects:
            raise _Wrong(f"it names the object {key}, which does not exist")
        return self._world.store.objects[key]
