"""What retention, compaction and a full disk leave in the logs of a broker with an archive."""

from __future__ import annotations

from dataclasses import replace

import pytest

from broker.archive.uploads import planning
from broker.replication.without_archive import NoRemoteTier
from controller.metadata.state import TopicRestore
from storage.config import LogConfig
from storage.log.retention import NO_ARCHIVE_CONSTRAINT
from tests.support.archive.tiered_broker import COMPACTED, TIERED, TieredBroker, compact, write
from tests.support.broker.partitions import TOPIC_ID, lead
from tests.support.in_loop import in_loop
from tests.support.storage.compaction import keyed
from tests.support.storage.disk import batch, marker
from tests.support.storage.housekeeping import do_round

EXPIRING = {"retention.bytes": "0", "segment.bytes": "1000"}
RESTORE = TopicRestore(TOPIC_ID, "manifest", TOPIC_ID, is_download=True, is_finished=True)


@pytest.mark.parametrize("configs", [EXPIRING, TIERED])
@in_loop
async def test_retention_deletes_nothing_before_it_is_uploaded(configs) -> None:
    """trap 6"""
    broker = TieredBroker()
    partition = broker.partition(configs)
    write(partition, 20)
    await broker.apply_retention()
    assert partition.log_start_offset == 0
    await broker.tier_all(partition, 12)
    assert partition.log_start_offset == 10


@pytest.mark.parametrize("configs", [EXPIRING, TIERED])
@in_loop
async def test_a_full_disk_frees_only_what_is_uploaded(configs) -> None:
    """trap 6"""
    broker = TieredBroker()
    partition = broker.partition({**configs, "segment.bytes": "10000000"})
    write(partition, 40, size=10_000)
    logs, vfs = broker.host.logs, broker.host.vfs
    vfs.capacity = vfs.used_bytes() + 600_000
    logs.directories[0].free_space.reserve = 600_000
    await broker.apply_retention()
    await do_round(logs.housekeeping)
    assert logs.directories[0].free_space.full
    assert partition.log_start_offset == 0
    await broker.upload(partition, 30)
    await do_round(logs.housekeeping)
    assert partition.log_start_offset == 30


@in_loop
async def test_nothing_is_deleted_while_the_manifest_is_unknown_or_old() -> None:
    broker = TieredBroker()
    partition = broker.partition()
    write(partition, 10)
    await broker.upload(partition)
    broker.commit(is_seen=False)
    await broker.apply_retention()
    broker.restart()
    await broker.apply_retention()
    assert partition.log_start_offset == 0
    broker.read_manifest()
    await broker.apply_retention()
    assert partition.log_start_offset == 10


@in_loop
async def test_local_retention_waits_until_the_manifest_has_the_topic_as_tiered() -> None:
    broker = TieredBroker()
    partition = broker.partition({"segment.bytes": "1000"})
    write(partition, 10)
    await broker.upload(partition)
    partition.usable_log.configure(LogConfig.from_topic_configs(TIERED))
    await broker.apply_retention()
    assert partition.log_start_offset == 0
    await broker.tier_all(partition)
    assert (partition.consumer_view.start_offset, partition.log_start_offset) == (0, 10)


@in_loop
async def test_only_the_archive_counts_towards_the_size_of_a_tiered_topic() -> None:
    """trap 1: no replica applies `retention.bytes`, whichever leads and whatever both tiers
    have."""
    broker = TieredBroker()
    configs = {**TIERED, "retention.bytes": "3000", "local.retention.bytes": "2500"}
    partition = broker.partition(configs)
    write(partition, 15)  # 2,565 bytes in each tier
    await broker.upload(partition)
    lead(partition, 1, 1)
    log = partition.usable_log
    planning.apply_retention(broker.archived(), log.config, 0)
    await broker.tier_all(partition)
    assert partition.consumer_view.start_offset == 0
    write(partition, 15)
    await broker.upload(partition)
    planning.apply_retention(broker.archived(), log.config, 0)
    await broker.tier_all(partition)
    assert (partition.consumer_view.start_offset, partition.log_start_offset) == (10, 15)


@pytest.mark.parametrize("tiering", [{}, {"remote.storage.enable": "true"}])
@in_loop
async def test_retention_is_not_applied_to_a_topic_that_is_only_compacted(tiering) -> None:
    """trap 7, also if a default of all topics asks for compaction of a tiered one."""
    broker = TieredBroker()
    partition = broker.partition({**EXPIRING, "cleanup.policy": "compact", **tiering})
    write(partition, 10)
    await broker.upload(partition)
    planning.apply_retention(broker.archived(), partition.usable_log.config, 2**50)
    await broker.tier_all(partition)
    assert partition.usable_log.config.compacts != bool(tiering)
    assert await broker.read_all(0, 10) == [*range(10)]


@in_loop
async def test_a_pause_of_local_retention_leaves_no_gap() -> None:
    """trap 8: `remote.log.copy.disable` is set, and removed before the upload has caught up."""
    broker = TieredBroker()
    partition = broker.partition()
    log = partition.usable_log
    write(partition, 10)
    await broker.tier_all(partition)
    log.configure(replace(log.config, is_copy_disabled=True))
    write(partition, 20)
    await broker.tier_all(partition, 20)
    assert partition.log_start_offset == 10
    assert await broker.read_all(0, 30) == [*range(30)]
    log.configure(replace(log.config, is_copy_disabled=False))
    await broker.apply_retention()
    assert partition.log_start_offset == 20
    assert await broker.read_all(0, 30) == [*range(30)]


@in_loop
async def test_the_start_in_the_archive_removes_local_segments() -> None:
    broker = TieredBroker()
    partition = broker.partition({**TIERED, "local.retention.bytes": "-1"})
    write(partition, 20)
    await broker.upload(partition)
    planning.raise_start_offset(broker.archived(), 13)
    await broker.tier_all(partition)
    assert (partition.log_start_offset, partition.usable_log.segments[0].base_offset) == (13, 10)


@in_loop
async def test_a_transaction_stays_local_until_the_archive_has_its_marker() -> None:
    broker = TieredBroker()
    partition = broker.partition()
    write(partition, 6)
    partition.append(batch(producer_id=7, sequence=0, transactional=True), acks=1)
    write(partition, 9)
    partition.append(marker(7), acks=1, internal=True)
    await broker.tier_all(partition, 16)
    assert partition.log_start_offset == 5
    await broker.tier_all(partition)
    assert partition.log_start_offset == 17


@in_loop
async def test_records_of_an_unclean_leader_do_not_count_as_uploaded() -> None:
    broker = TieredBroker()
    partition = broker.partition()
    write(partition, 20)
    await broker.upload(partition)
    lead(partition, 2, 1)
    partition.usable_log.truncate_to(10)
    partition.on_truncated()
    lead(partition, 1, 2)
    write(partition, 10)
    await broker.apply_retention()
    assert partition.log_start_offset == 10


@in_loop
async def test_compaction_leaves_what_is_not_uploaded() -> None:
    broker = TieredBroker()
    partition = broker.partition(COMPACTED)
    for _ in range(6):
        partition.append(keyed((b"key", b"value")), acks=1)
    assert await compact(broker, partition) == [0, 1, 2, 3, 4, 5]
    await broker.upload(partition, 3)
    assert await compact(broker, partition) == [2, 3, 4, 5]


@in_loop
async def test_compaction_waits_until_the_archive_has_the_marker_of_a_transaction() -> None:
    """A restore of a point before the marker aborts the new value, and needs the old one."""
    broker = TieredBroker()
    partition = broker.partition(COMPACTED)
    partition.append(keyed((b"key", b"old")), acks=1)
    partition.append(keyed((b"key", b"new"), producer_id=7, sequence=0, transactional=True), acks=1)
    partition.append(marker(7), acks=1, internal=True)
    partition.append(keyed((b"other", b"value")), acks=1)
    await broker.upload(partition, 2)
    assert 0 in await compact(broker, partition)
    await broker.upload(partition)
    assert 0 not in await compact(broker, partition)


@in_loop
async def test_a_restored_topic_keeps_old_records_until_it_is_released() -> None:
    """trap 10"""
    broker = TieredBroker()
    broker.state.restores[TOPIC_ID] = RESTORE
    partition = broker.partition(EXPIRING)
    write(partition, 10)
    await broker.tier_all(partition)
    assert partition.log_start_offset == 0
    broker.state.restores.clear()
    await broker.apply_retention()
    assert partition.log_start_offset == 10


@in_loop
async def test_a_restored_topic_keeps_its_tombstones_until_it_is_released() -> None:
    broker = TieredBroker()
    broker.state.restores[TOPIC_ID] = RESTORE
    partition = broker.partition(COMPACTED)
    partition.append(keyed((b"deleted", None)), acks=1)

    async def first_after_a_pass() -> int:
        partition.append(keyed((b"key", b"value")), acks=1)
        await broker.upload(partition)
        return (await compact(broker, partition))[0]

    assert [await first_after_a_pass() for _ in range(3)] == [0, 0, 0]
    broker.state.restores.clear()
    assert await first_after_a_pass() > 0


@in_loop
async def test_deleting_records_is_not_held() -> None:
    broker = TieredBroker()
    partition = broker.partition(EXPIRING)
    write(partition, 20)
    partition.usable_log.advance_log_start(12)
    await broker.apply_retention()
    assert partition.usable_log.segments[0].base_offset == 10


@in_loop
async def test_only_what_belongs_into_the_archive_is_held() -> None:
    broker = TieredBroker()
    logs = broker.host.logs

    def is_held(name: str, is_backed_up: bool) -> bool:
        topic_id = f"{is_backed_up}{name}".ljust(16)[:16].encode()
        log = logs.open_log(name, int(is_backed_up), topic_id, LogConfig(is_backed_up=is_backed_up))
        return logs.hold(log) != NO_ARCHIVE_CONSTRAINT

    assert is_held("orders", True)
    assert not is_held("orders", False)
    assert is_held("__consumer_offsets", False)
    assert is_held("_schemas", False)
    assert is_held("__transaction_state", False)


@pytest.mark.parametrize("is_restored", [False, True])
@in_loop
async def test_a_broker_without_an_archive_keeps_tiered_and_restored_topics(is_restored) -> None:
    broker = TieredBroker()
    broker.host.logs.set_archive_constraint_provider(NoRemoteTier(broker.fake_broker.metadata).hold)
    broker.state.restores = {TOPIC_ID: RESTORE} if is_restored else {}
    partition = broker.partition({**({} if is_restored else TIERED), **EXPIRING})
    write(partition, 10)
    await broker.apply_retention()
    assert partition.log_start_offset == 0
