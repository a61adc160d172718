"""Checksums decide a repair, not today's `cleanup.policy` or the history of a log."""

import pytest

from broker.repair import attempt, log_source
from storage.vfs import OpenMode
from tests.support.broker.copied_logs import CopiedLogs
from tests.support.storage.blocks import small_blocks  # noqa: F401
from tests.support.storage.compaction import keyed
from tests.support.storage.damage import flip, overwrite, place_of, ranges, scrub, served
from tests.support.storage.manifests import check_recorded


def compacted_and_copied(policy="delete", **options):
    """Replica 0 has compacted its log, and replica 1 has copied the result."""
    logs = CopiedLogs(**options)
    logs.fill_with_gaps()
    logs.compact(0)
    logs.set_policy(policy)
    logs.add_copy(0)
    logs.pass_time()
    return logs


def lose_a_page(logs, replica):
    overwrite(logs.disks[replica], logs.disks[replica].path(0), 250, bytes(400))
    scrub(logs.logs[replica])
    assert ranges(logs.logs[replica])


def check_repaired(logs, replica, content):
    assert logs.repair(replica) is None
    assert logs.content(replica) == content
    logs.check_no_loss_is_reported(replica)
    assert logs.counts.repaired


@pytest.mark.parametrize("is_old_source", [False, True], ids=["current", "0.6.0"])
@pytest.mark.parametrize("policy", ["delete", "compact"])
@pytest.mark.parametrize("replica", [0, 1], ids=["original", "copy"])
def test_a_log_and_its_copy_repair_each_other(replica, policy, is_old_source, monkeypatch):
    if is_old_source:
        monkeypatch.setattr(log_source, "may_be_compacted", lambda log, _: log.config.compacts)
    logs = compacted_and_copied(policy)
    content, recorded = logs.content(replica), logs.logs[replica].segments[0].content
    lose_a_page(logs, replica)
    check_repaired(logs, replica, content)
    assert logs.logs[replica].segments[0].content == recorded
    check_recorded(logs.logs[replica])


@pytest.mark.parametrize("blocks", [True, False])
def test_gaps_of_an_earlier_compaction_do_not_count_as_given_up(blocks):
    logs = CopiedLogs(blocks=blocks)
    logs.add_copy(0)
    logs.fill_with_gaps()
    logs.compact(0)
    logs.compact(1)
    logs.set_policy("delete")
    logs.pass_time()
    content = logs.content(0)
    lose_a_page(logs, 0)
    check_repaired(logs, 0, content)


def test_without_checksums_gaps_are_no_loss_if_the_copy_fills_the_range():
    logs = compacted_and_copied(blocks=False)
    logs.add_copy(1)
    logs.remove(0)
    content = logs.content(0)
    lose_a_page(logs, 0)
    check_repaired(logs, 0, content)


def test_an_open_transaction_that_stops_the_compaction_of_the_copy_does_not_stop_the_repair():
    logs = CopiedLogs()
    logs.fill_with_gaps(30)
    logs.compact(0)
    logs.append(keyed((b"open", b"1"), producer_id=7, sequence=0, transactional=True))
    logs.compact(logs.add_copy(0))
    assert logs.logs[1].rewrites.clean_offset < logs.logs[0].rewrites.clean_offset
    logs.pass_time()
    content = logs.content(0)
    lose_a_page(logs, 0)
    check_repaired(logs, 0, content)
    assert logs.logs[0].producers.first_open_txn_offset() == 30


def test_replicas_with_different_damage_in_the_same_block_repair_each_other():
    logs = compacted_and_copied()
    content = logs.content(0)
    assert logs.logs[0].segments[0].checksums.blocks.floor_by_offset(6).position == 0
    overwrite(logs.disks[0], *place_of(logs.logs[0], 3, 15), b"\xff" * 60)
    overwrite(logs.disks[1], *place_of(logs.logs[1], 9, 15), b"\xff" * 60)
    for log in logs.logs:
        scrub(log)
    check_repaired(logs, 0, content)
    check_repaired(logs, 1, content)


@pytest.mark.parametrize("write_bytes", [450, 1 << 20])
@pytest.mark.parametrize("size", [0, 150, 500])
def test_the_lost_end_of_a_file_is_restored_by_its_checksums(size, write_bytes, monkeypatch):
    monkeypatch.setattr(attempt, "WRITE_BYTES_MAX", write_bytes)
    logs = compacted_and_copied()
    content, disk = logs.content(0), logs.disks[0]
    disk.manager.close()
    disk.vfs.open(disk.path(0), OpenMode.WRITE).truncate(size)
    disk.start()
    logs.logs[0] = disk.open()
    scrub(logs.logs[0])
    check_repaired(logs, 0, content)


def test_a_copy_of_the_same_size_with_other_batches_proves_nothing():
    logs = compacted_and_copied()
    flip(logs.disks[1], *place_of(logs.logs[1], 15, 7), mask=15 ^ 16)
    logs.logs[1].segments[0].checksums.replace(None)
    overwrite(logs.disks[0], *place_of(logs.logs[0], 15), bytes(61))
    scrub(logs.logs[0])
    damaged = ranges(logs.logs[0])
    assert "compacted differently" in str(logs.repair(0))
    assert ranges(logs.logs[0]) == damaged
    logs.check_no_loss_is_reported(0)


def test_a_copy_with_other_batches_is_refused_and_waiting_for_it_ends_with_compaction():
    logs = CopiedLogs()
    logs.add_copy(0)
    logs.fill_with_gaps()
    logs.compact(0)
    logs.pass_time()
    lose_a_page(logs, 0)
    damaged = ranges(logs.logs[0])
    for policy, needs_new_log in (("compact", False), ("delete", True)):
        logs.set_policy(policy)
        failure = logs.repair(0)
        assert "compacted differently" in str(failure)
        assert failure.lacking[0].are_copies_never_usable(logs.logs[0]) is needs_new_log
        assert ranges(logs.logs[0]) == damaged


@pytest.mark.parametrize("policy", ["delete", "compact"])
@pytest.mark.parametrize("offset", [0, 6, 27, 54])
def test_a_moved_log_restores_a_flipped_offset_without_another_replica(offset, policy):
    logs = compacted_and_copied(policy)
    logs.remove(0)
    log, batches = logs.logs[0], served(logs.logs[0])
    flip(logs.disks[0], *place_of(log, offset + 3, 7))
    scrub(log)
    assert served(log) == batches
    assert all(segment.content.has_blocks for segment in log.segments if segment.size)
    check_recorded(log)


def test_an_offset_with_two_flipped_bits_costs_only_its_block_even_after_a_restart():
    logs = compacted_and_copied()
    content, batches = logs.content(1), served(logs.logs[1])
    flip(logs.disks[1], *place_of(logs.logs[1], 15, 7), mask=15 ^ 16)
    scrub(logs.logs[1])
    logs.restart(1)
    ((first, end),) = ranges(logs.logs[1])
    assert 0 < first <= 15 < end <= first + 12
    assert served(logs.logs[1]) == {at: b for at, b in batches.items() if not first <= at < end}
    check_repaired(logs, 1, content)
