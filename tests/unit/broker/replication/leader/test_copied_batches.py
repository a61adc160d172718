from __future__ import annotations

import pytest

from broker.replication.leader.copied_batches import (
    BULK_APPEND_BYTES_MIN,
    abort_open_transactions,
    append_mirrored,
    start_log_at,
)
from ottla.core.errors import ProtocolError
from ottla.record.build import build_batch
from storage.config import LogConfig
from tests.support.broker.partitions import TOPIC_ID, Host, make_logs
from tests.unit.broker.replication.replicating_brokers import Brokers


def copy(partition, value=b"a", **fields):
    offset = partition.log_end_offset
    batch = build_batch([(None, value, (), 1)], base_offset=offset, leader_epoch=0, **fields)
    append_mirrored(partition, batch, 1)


def test_followers_begin_with_their_leader_and_a_commit_waits_for_them():
    brokers = Brokers()
    start_log_at(brokers.leader, 1 << 40)
    copy(brokers.leader)
    assert brokers.leader.high_watermark == 1 << 40
    brokers.talk()
    brokers.wait(1_000)
    for node, (session, _) in brokers.streams.items():
        session.on_tick(brokers.hosts[node].clock.now_ms())
    brokers.talk()
    assert brokers.leader.high_watermark == (1 << 40) + 1
    assert {one.log_start_offset for one in brokers.of.values()} == {1 << 40}
    assert not brokers.proposals


def test_open_transactions_are_aborted_once_on_every_replica():
    brokers = Brokers()
    for producer_id in (5, 6):
        copy(brokers.leader, producer_id=producer_id, producer_epoch=3, transactional=True)
    assert [abort_open_transactions(brokers.leader) for _ in range(2)] == [2, 0]
    brokers.talk()
    assert brokers.leader.consumer_view.last_stable_offset == 4
    for replica in brokers.of.values():
        assert [one.producer_id for one in replica.consumer_view.aborted_transactions(0, 4)] == [
            5,
            6,
        ]
    with pytest.raises(ProtocolError):
        copy(brokers.of[2])


def test_a_long_run_of_copied_batches_reaches_the_followers_with_its_producer():
    brokers, batches = Brokers(), bytearray()
    for offset in range(300):
        fields = {"producer_id": 5, "producer_epoch": 0, "base_sequence": offset}
        batches += build_batch([(None, b"a", (), 1)], base_offset=offset, leader_epoch=0, **fields)
    assert len(batches) > BULK_APPEND_BYTES_MIN
    append_mirrored(brokers.leader, batches, 300)
    brokers.talk()
    assert brokers.leader.high_watermark == 300
    for replica in brokers.of.values():
        assert replica.log.read(0, 1 << 20, end_offset=300).read() == batches
        assert replica.log.producers.get(5).last_sequence == 299


def test_a_refused_append_keeps_the_leader_epoch():
    host = Host()
    partition = host.partition(replicas=(1,))
    with pytest.raises(ProtocolError):
        append_mirrored(partition, bytearray(70), 1)
    assert partition.consumer_view.offset_for_leader_epoch(0) == (0, 0)


def test_a_batch_far_above_the_size_limit_is_readable_after_a_crash():
    host = Host()
    partition = host.partition(replicas=(1,))
    copy(partition)
    copy(partition, bytes(17 << 20))
    host.vfs.process_crash()
    log = make_logs(1, host.vfs, host.clock).open_log("topic", 0, TOPIC_ID, LogConfig())
    assert len(log.read(1, 1, end_offset=2).read()) > 17 << 20
    assert log.offset_for_timestamp(1, 2, 1) == (1, 1, 0)
    assert not log.damage.ranges
