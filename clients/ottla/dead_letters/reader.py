"""Reads dead letter topics for `ottla dlt`. A *letter* is a record in such a topic.

The reader reads committed records in offset ranges that are fixed in advance. A command therefore
ends even if new letters keep arriving.
"""

from collections.abc import Callable, Iterator, Mapping

from ottla.client.connections.cluster import ClientContext, Cluster
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.consuming.fetcher import ConsumerRecord, Fetcher
from ottla.client.consuming.groups import read_commits
from ottla.client.consuming.offsets import list_offsets
from ottla.client.consuming.open_transactions import high_watermarks, wait_until_stable
from ottla.client.errors import DeadlineError
from ottla.client.model import IsolationLevel, OffsetSpec
from ottla.client.options import ClientOptions
from ottla.core.errors import DecodeError, OttlaError
from ottla.dead_letters.headers import retry_group
from ottla.dead_letters.progress import Progress

_RECORDS_MAX = 100
_FETCH_BYTES = 128 * 1024  # small, because a lookup needs one record; a larger batch still arrives
_WAIT_MS = 20  # a range that ends with a transaction marker costs this wait


class Reader(ClientContext):
    """Reads one range of offsets at a time. Use a reader as a context manager."""

    def __init__(
        self,
        bootstrap: str,
        options: ClientOptions,
        isolation: IsolationLevel = IsolationLevel.READ_COMMITTED,
    ) -> None:
        self._isolation = isolation
        self._cluster = Cluster(bootstrap, options)
        # A fetch can stay in flight after its range has ended, so fetches use separate connections.
        self._fetch_cluster = Cluster(bootstrap, options)
        self._fetcher = Fetcher(
            self._fetch_cluster,
            reset=OffsetSpec.EARLIEST,
            isolation=isolation,
            partition_bytes=_FETCH_BYTES,
        )

    def _finish(self, *, has_failed: bool) -> None:
        self._fetch_cluster.close()
        self._cluster.close()

    def partitions(self, topic: str) -> list[TopicPartition]:
        """Return the partitions of a topic.

        Raises ProtocolError if the topic does not exist, and never creates the topic.
        """
        return [
            (topic, partition.index)
            for partition in self._cluster.topic(topic, wait_ms=0).partitions
        ]

    def ranges(self, topic: str, partition: int | None = None) -> dict[TopicPartition, range]:
        """Return the offsets from the log start offset to the last stable offset.

        With `read_uncommitted`, they end at the high watermark. The result covers
        `partition`, or by default all partitions.
        """
        keys = self.partitions(topic)
        if partition is not None:
            if partition >= len(keys):
                raise OttlaError(f"topic '{topic}' has partitions 0–{len(keys) - 1}")
            keys = [(topic, partition)]
        starts, ends = (
            list_offsets(self._cluster, dict.fromkeys(keys, spec), self._isolation)
            for spec in (OffsetSpec.EARLIEST, OffsetSpec.LATEST)
        )
        return {key: range(starts[key].offset or 0, ends[key].offset or 0) for key in keys}

    def wait_for_transactions(
        self, topic: str, partition: int | None, on_wait: Callable[[str], None]
    ) -> None:
        """Wait until `ranges` covers every letter that the topic has now.

        Raises OpenTransactionError if a transaction stays open. `on_wait` receives a message about
        a long wait.
        """
        keys = [key for key in self.partitions(topic) if partition in (None, key[1])]
        wait_until_stable(self._cluster, high_watermarks(self._cluster, keys), on_wait=on_wait)

    def retried(self, topic: str, *, require_stable: bool = False) -> dict[TopicPartition, int]:
        """Return the offsets below which all letters are retried or skipped.

        Partitions without a retry are absent.
        """
        progress_by_partition = self.progress(topic, require_stable=require_stable)
        return {key: progress.offset for key, progress in progress_by_partition.items()}

    def progress(
        self, topic: str, *, require_stable: bool = False
    ) -> dict[TopicPartition, Progress]:
        return read_progress(self._cluster, topic, require_stable=require_stable)

    def finished(self, topic: str, partition: int | None = None) -> dict[TopicPartition, range]:
        """Return the offsets at the start of each partition in which no letter waits.

        Partitions without such offsets are absent. A retry that is not committed does not count.
        """
        ranges = self.ranges(topic, partition)
        retried = self.progress(topic, require_stable=True)
        finished = {}
        for key in sorted(ranges.keys() & retried.keys()):
            first_waiting = next(self.waiting({key: ranges[key]}, retried), None)
            stop = ranges[key].stop if first_waiting is None else first_waiting.offset
            if offsets := range(ranges[key].start, stop):
                finished[key] = offsets
        return finished

    def waiting(
        self, ranges: Mapping[TopicPartition, range], retried: Mapping[TopicPartition, Progress]
    ) -> Iterator[ConsumerRecord]:
        """Yield the letters within `ranges` that are neither retried nor skipped."""
        for key, offsets in ranges.items():
            progress = retried.get(key, Progress())
            letters = self.read(key, starting_at(offsets, progress.offset))
            yield from (letter for letter in letters if not progress.is_done(letter.offset))

    def read(self, key: TopicPartition, offsets: range) -> Iterator[ConsumerRecord]:
        """Yield the records at `offsets`, which must lie within a result of `ranges`.

        Raises DeadlineError if reading makes no progress.
        """
        if not offsets:
            return
        self._fetch_cluster.topic(key[0], wait_ms=0)
        self._fetcher.assign({key: offsets.start})
        position, last_advance_ms = offsets.start, self._cluster.now_ms()
        while position < offsets.stop:
            try:
                records = self._fetcher.poll(min(_RECORDS_MAX, len(offsets)), _WAIT_MS)
            except DecodeError as error:
                place = f"{partition_subject(*key)} at offset {self._fetcher.positions().get(key)}"
                raise DecodeError(f"cannot read {place}: {error}") from None
            for record in records:
                if position <= record.offset < offsets.stop:
                    yield record
            fetched_offset = self._fetcher.positions().get(key, position)
            if fetched_offset > position:
                position, last_advance_ms = fetched_offset, self._cluster.now_ms()
            elif self._cluster.now_ms() - last_advance_ms > self._cluster.options.timeout_ms:
                raise DeadlineError(
                    f"{partition_subject(*key)} returns no records at offset {position}; "
                    "run the command again"
                )


def read_progress(
    cluster: Cluster, topic: str, *, require_stable: bool = False
) -> dict[TopicPartition, Progress]:
    """Return which letters are retried or skipped. Partitions without a retry are absent."""
    keys = [(topic, partition.index) for partition in cluster.topic(topic, wait_ms=0).partitions]
    link = GroupCoordinatorLink(cluster, retry_group(topic))
    try:
        commits = cluster.retry(
            f"reading the offsets of {link.subject}",
            lambda: read_commits(link, keys, require_stable=require_stable),
        )
    finally:
        link.forget()
    return {key: Progress.from_commit(*commit) for key, commit in commits.items()}


def starting_at(offsets: range, offset: int) -> range:
    """Return the part of `offsets` from `offset` on, inclusive."""
    return range(max(offsets.start, offset), offsets.stop)
