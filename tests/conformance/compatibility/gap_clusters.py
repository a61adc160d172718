"""The clusters of the scenario `gaps`, whose topics have batches without records.

Ottla writes every gap itself: after an accepted loss, `give-up`, mirroring and compaction. Each
topic has one partition. The value of each remaining record begins with its number, from 0 on.
"""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

import confluent_kafka

from ottla.client.admin import Admin
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.protocol.calls.mirror import LinkRequest
from ottla.record.batch import whole_batches
from ottla.testing import Cluster
from tests.conformance.compatibility.cell import Verdict, run_cell
from tests.conformance.compatibility.program import BuiltClient
from tests.conformance.compatibility.scene import Scene
from tests.support.waiting import wait_until

SEGMENT_BYTES = 4_096
_FULL_SEGMENT_VALUE_BYTES = SEGMENT_BYTES - 100
"""A value of this size leaves no room in its segment for another batch."""
_SECONDS_MAX = 60.0
_SETTINGS = {
    "log.retention.check.interval.ms": 500,
    "log.cleaner.backoff.ms": 200,
    "log.segment.bytes": SEGMENT_BYTES,
    "group.initial.rebalance.delay.ms": 0,
}


@dataclass(frozen=True, slots=True)
class GapTopic:
    cluster: Cluster
    name: str
    offsets: list[int]
    """The offset of each remaining record, by its number."""

    @property
    def folder(self) -> Path:
        return self.cluster.directory / "node-1" / "log" / f"{self.name}-0"

    def layout(self) -> str:
        """Return a letter for each batch (records, empty, marker), with `|` between segments."""
        try:
            segments = [file.read_bytes() for file in sorted(self.folder.glob("*.log"))]
        except FileNotFoundError:  # compaction has replaced a file
            return ""
        return "|".join(
            "".join(
                "e" if not header.record_count else "m" if header.is_control else "r"
                for _, header in whole_batches(segment)
            )
            for segment in segments
        )

    def wait_for_layout(self, *parts: str) -> None:
        """Wait until the files prove that the topic has the gaps that the scenario promises."""
        wait_until(
            lambda: all(part in self.layout() for part in parts),
            lambda: f"{parts} in the layout of {self.name}, which is {self.layout()}",
            seconds_max=_SECONDS_MAX,
        )

    def producer(self, settings: dict[str, str] | None = None) -> confluent_kafka.Producer:
        common = {"bootstrap.servers": self.cluster.bootstrap, "log_level": "0"}
        return confluent_kafka.Producer(common | (settings or {}))

    def write_kept(self, key: str | None = None, size: int = 0) -> None:
        """Write the next numbered record, as a batch of its own."""
        value = f"{len(self.offsets)} kept".ljust(size)
        self.offsets.append(self._write(self.producer(), key or f"k{len(self.offsets)}", value))

    def write_doomed(
        self, key: str, size: int = 0, producer: confluent_kafka.Producer | None = None
    ) -> int:
        """Write a record that will be lost or compacted away, and return its offset."""
        producer = self.producer() if producer is None else producer
        return self._write(producer, key, "doomed".ljust(size))

    def _write(self, producer: confluent_kafka.Producer, key: str, value: str) -> int:
        offsets: list[int | None] = []
        producer.produce(
            self.name, value, key, on_delivery=lambda _, record: offsets.append(record.offset())
        )
        producer.flush(_SECONDS_MAX)
        (offset,) = offsets
        assert offset is not None
        return offset


@contextmanager
def gap_topics() -> Iterator[list[GapTopic]]:
    """Start a broker and its mirror, and yield their topics."""
    with ExitStack() as clusters:
        cluster = clusters.enter_context(Cluster(brokers=1, settings=_SETTINGS))
        compacted = _compact_transactions(cluster)
        losses, given_up = _lose_records(cluster)
        standby = clusters.enter_context(Cluster(brokers=1, settings=_SETTINGS))
        with Admin(standby.bootstrap) as admin:
            admin.create_mirror(
                LinkRequest(
                    name="gaps",
                    bootstrap=cluster.bootstrap,
                    topics=(given_up.name,),
                    syncs_groups=False,
                )
            )
        mirrored = replace(given_up, cluster=standby)
        mirrored.wait_for_layout("rere|r|ere")
        yield [*losses, given_up, mirrored, compacted]


def read_gap_topics(client: BuiltClient, topics: list[GapTopic], prefix: str) -> Verdict:
    """Run the client's program once for each topic, until one run fails."""
    began = time.monotonic()
    for number, topic in enumerate(topics):
        verdict = run_cell(
            client.command("gaps", topic.cluster.bootstrap, f"{prefix}{number}"),
            client.folder,
            Scene(topic.cluster, prefix, may_kill=False),
            variables={"GAP_TOPIC": topic.name, "GAP_OFFSETS": ",".join(map(str, topic.offsets))},
        )
        if not verdict.passed:
            return replace(verdict, detail=f"{topic.name} ({topic.layout()}): {verdict.detail}")
    return Verdict(True, f"all read in {len(topics)} topics", time.monotonic() - began)


def _create(cluster: Cluster, name: str, settings: dict[str, str] | None = None) -> GapTopic:
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(name, 1, 1, {"segment.bytes": str(SEGMENT_BYTES), **(settings or {})})
    return GapTopic(cluster, name, [])


def _configure(topic: GapTopic, name: str, value: str) -> None:
    with Admin(topic.cluster.bootstrap) as admin:
        admin.alter_configs(
            ConfigResource(ResourceKind.TOPIC, topic.name),
            [ConfigChange(name, ConfigOperation.SET, value)],
        )


def _compact_transactions(cluster: Cluster) -> GapTopic:
    """Compaction keeps the header of each producer's last batch."""
    topic = _create(cluster, "compacted", {"min.cleanable.dirty.ratio": "0"})
    for number in range(2):
        producer = topic.producer({"transactional.id": f"compacted-{number}"})
        producer.init_transactions(_SECONDS_MAX)
        producer.begin_transaction()
        topic.write_kept()
        topic.write_doomed("replaced", producer=producer)
        if number:  # the marker follows in a later segment
            topic.write_kept(size=_FULL_SEGMENT_VALUE_BYTES)
        producer.commit_transaction(_SECONDS_MAX)
    topic.write_kept()
    for _ in range(4):
        topic.write_doomed("replaced", producer=topic.producer({"enable.idempotence": "true"}))
    topic.write_kept("replaced")
    topic.write_kept(size=_FULL_SEGMENT_VALUE_BYTES)
    _configure(topic, "cleanup.policy", "compact")
    topic.wait_for_layout("remr", "e|r", "reeeer")
    return topic


def _lose_records(cluster: Cluster) -> tuple[list[GapTopic], GapTopic]:
    """Remove two folders and four segments, and accept all these losses."""
    losses = [_create(cluster, name) for name in ("lost", "lost-at-segment-end")]
    for topic in losses:
        topic.write_doomed("lost")
    given_up, removed_offsets = _create(cluster, "given-up"), []
    for kept_size, removed_count in ((0, 1), (0, 2), (_FULL_SEGMENT_VALUE_BYTES, 1)):
        given_up.write_kept(size=kept_size)
        for _ in range(removed_count):
            removed_offsets.append(given_up.write_doomed("lost", _FULL_SEGMENT_VALUE_BYTES))
    given_up.write_kept()
    removed_offsets.append(given_up.write_doomed("lost", _FULL_SEGMENT_VALUE_BYTES))
    _configure(given_up, "segment.ms", "1000")
    wait_until(
        lambda: given_up.layout().endswith("|"), "an empty last segment", seconds_max=_SECONDS_MAX
    )
    _configure(given_up, "segment.ms", "86400000")

    cluster.stop(1)
    for topic in losses:
        shutil.rmtree(topic.folder)
    for offset in removed_offsets:
        (given_up.folder / f"{offset:020}.log").unlink()
    cluster.start(1)

    with Admin(cluster.bootstrap) as admin:
        admin.elect_leaders([(topic.name, 0) for topic in losses], unclean=True)

        def give_up_next_range() -> bool:
            for damage in admin.scrub_status(given_up.name)[0].damage[:1]:
                admin.give_up_damage(given_up.name, 0, damage.base_offset)
            return given_up.layout().endswith("r|e|")

        wait_until(
            give_up_next_range, "the removed segments to be given up", seconds_max=_SECONDS_MAX
        )
    for topic, size in zip(losses, (0, _FULL_SEGMENT_VALUE_BYTES), strict=True):
        topic.write_kept(size=size)
        topic.write_kept()
    losses[0].wait_for_layout("err")
    losses[1].wait_for_layout("e|r")
    given_up.wait_for_layout("r|e|r")
    return losses, given_up
