"""Three replicas of a compacted partition, in memory."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from itertools import count

from broker.replication.state.progress import PartitionView
from controller.metadata.rules import METADATA_VERSION_FEATURE
from ottla.record.batch import iter_headers, iter_records
from storage.compaction.compactor import Compactor
from tests.support.broker.partitions import (
    TOPIC_ID,
    Host,
    follower_session,
    leader_session,
    make_logs,
    round_trip,
)
from tests.support.storage.compaction import keyed, records_of, runs_here

NODES = (1, 2, 3)
EXPIRY_MS, BOUND_MS = 1_000, 60_000
KEPT = {b"k%d" % number: b"v" for number in range(8)}
CONFIGS = {
    "cleanup.policy": "compact",
    "delete.retention.ms": str(EXPIRY_MS),
    "min.cleanable.dirty.ratio": "0",
}


class Replicas:
    """The test is the controller and the network. By default a message has one batch."""

    def __init__(self, level=28, message_bytes=1):
        self.message_bytes = message_bytes
        self.hosts = {node: Host(node) for node in NODES}
        for host in self.hosts.values():
            host.compaction.metadata.state.features[METADATA_VERSION_FEATURE] = level
            host.compaction.wait_ms_max = BOUND_MS
            if level >= 30:
                host.logs.enable_manifests()
        self.of = {node: host.partition(configs=CONFIGS) for node, host in self.hosts.items()}
        self.view = PartitionView(1, 0, 0, NODES, NODES)
        self.streams, self.numbers = {}, count(1)
        self.connect(2)
        self.connect(3)
        self.talk()

    @property
    def leader(self):
        return self.of[self.view.leader_id]

    def change(self, **fields):
        self.view = replace(self.view, partition_epoch=self.view.partition_epoch + 1, **fields)
        for partition in self.of.values():
            partition.apply(self.view)

    def connect(self, node):
        session = follower_session(self.hosts[node], self.view.leader_id, requests=self.numbers)
        at_leader = leader_session(
            self.leader.host, self.leader, follower_id=node, message_bytes=self.message_bytes
        )
        self.streams[node] = (session, at_leader)
        session.follow(self.of[node])

    def disconnect(self, node):
        self.streams.pop(node)[1].close()
        self.change(isr=tuple(one for one in self.view.isr if one != node))

    def elect(self, node):
        connected = {self.view.leader_id, *self.streams} - {node}
        self.streams.clear()
        self.change(leader_id=node, leader_epoch=self.view.leader_epoch + 1)
        for other in sorted(connected):
            self.connect(other)

    def restart_without_checkpoints(self, node, *, loses_disk=False):
        host = self.hosts[node]
        if loses_disk:
            host.logs.delete_log(TOPIC_ID, 0, "the test")
        host.logs.close()
        host.logs = make_logs(node, host.vfs, host.clock)
        self.of[node] = host.partition(configs=CONFIGS, leader_id=None)
        self.elect(self.view.leader_id)

    def step(self, node):
        session, at_leader = self.streams[node]
        self.pass_time(0)
        session.on_tick(self.hosts[node].clock.now_ms())
        at_leader.on_tick(self.leader.host.clock.now_ms())
        has_sent = round_trip(session, at_leader)
        if (change := self.leader.machine.pending_isr_change) and len(change.isr) > len(
            self.view.isr
        ):
            self.change(isr=tuple(member for member, _ in change.isr))
        return has_sent

    def talk(self, nodes=NODES):
        for _ in range(3):
            self.pass_time(50)
            while sum(self.step(node) for node in nodes if node in self.streams):
                pass

    def pass_time(self, milliseconds):
        for partition in self.of.values():
            partition.host.clock.advance(milliseconds)
            partition.compaction.exchange(partition.log)

    def append(self, batch):
        leader, timestamp_ms = self.leader, self.leader.host.clock.timestamp_ms()
        leader.log.append_as_leader(
            batch, leader_epoch=leader.leader_epoch, timestamp_ms=timestamp_ms, internal=True
        )
        leader.on_written()
        self.talk(self.view.isr)

    def write(self, key, value, **producer):
        self.append(keyed((key, value), **producer))

    def compact(self, node, *, seals=True):
        host, partition = self.hosts[node], self.of[node]
        log = partition.log
        if seals and log.active_segment.size:
            log.seal(log.active_segment)
        log.flush(sealed_only=True)
        host.logs.note_high_watermark(TOPIC_ID, 0, partition.high_watermark)
        limits, run_job = partition.compaction.exchange, runs_here(host.vfs)
        compactor = Compactor(host.logs, host.vfs, host.clock, run_job=run_job, limits=limits)
        has_run = asyncio.run(compactor.compact_most_urgent_log())
        assert not compactor.counts.compaction_failures
        return has_run

    def age(self, milliseconds, *, seals=NODES):
        """Let the ISR compact until every delay of this length has passed."""
        for _ in range(5):
            for node in self.view.isr:
                self.of[node].log.snapshots.expire_producers(
                    self.hosts[node].clock.timestamp_ms(), 0
                )
                self.compact(node, seals=node in seals)
            self.pass_time(milliseconds)
            self.talk(self.view.isr)

    def with_tombstone(self):
        return [n for n in NODES if any(value is None for *_, value in records_of(self.of[n].log))]

    def copies(self):
        return sum(host.compaction.recopied_log_count for host in self.hosts.values())

    def table(self, node):
        """What a reader of committed records finds."""
        log, table, offset = self.of[node].log, {}, 0
        assert log.producers.first_open_txn_offset() is None
        aborted = log.aborted_transactions(0, log.log_end_offset)
        while found := log.read(offset, 1 << 20, end_offset=log.log_end_offset):
            for position, header in iter_headers(data := found.read()):
                offset = header.next_offset
                if not header.is_control and not any(
                    one.producer_id == header.producer_id
                    and one.first_offset < offset <= one.last_offset
                    for one in aborted
                ):
                    table.update((r.key, r.value) for r in iter_records(data, position, header))
        return {key: value for key, value in table.items() if value is not None}

    def check_all_have(self, table):
        for node in NODES:
            if node not in (self.view.leader_id, *self.streams):
                self.connect(node)
        self.talk()
        assert sorted(self.view.isr) == [1, 2, 3]
        assert [self.table(node) for node in NODES] == 3 * [table]


def deleted_while_3_is_away(level=28):
    replicas = Replicas(level)
    for key in (b"gone", *KEPT):
        replicas.write(key, b"v")
    replicas.disconnect(3)
    replicas.write(b"gone", None)
    return replicas
