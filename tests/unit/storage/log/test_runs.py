"""A log that is copied in runs equals one that has followed batch by batch."""

import contextlib
import random
from dataclasses import replace

import pytest

from ottla.core.errors import ErrorCode, ProtocolError
from ottla.record.batch import iter_headers, patch_offset_and_epoch, read_header
from storage.segments import runs
from storage.segments.indexes import RELATIVE_OFFSET_MAX
from tests.support.examples import examples
from tests.support.storage.blocks import small_blocks  # noqa: F401
from tests.support.storage.damage import scrub, served
from tests.support.storage.disk import (
    SMALL,
    Disk,
    append,
    batch,
    marker,
    replicated,
    take_recovery_snapshot,
)
from tests.support.storage.manifests import check_recorded
from tests.support.storage.memory_vfs import SimulatedCrash

CONFIG = replace(SMALL, segment_bytes=5_000, cleanup_policy=frozenset({"compact"}))
PLAIN, TRANSACTIONAL = (1, 2, 3), (4, 5, 6)


def history(chance, count=150):
    """Batches as a leader has them: with gaps, elections, fenced producers and late timestamps."""
    batches, offset, leader_epoch = [], 0, 0
    sequences, epochs, begun = {}, {}, set()
    for number in range(count):
        producer_id = chance.choice([-1, 1, 1, 1, *PLAIN, *TRANSACTIONAL])
        if producer_id > 0 and producer_id not in begun and chance.random() < 0.05:
            epochs[producer_id], sequences[producer_id] = epochs.get(producer_id, 0) + 1, 0
        records, producer_epoch = chance.randint(1, 3), epochs.get(producer_id, 0)
        if producer_id in begun and chance.random() < 0.4:
            begun.remove(producer_id)
            data = marker(producer_id, producer_epoch=producer_epoch, commit=chance.random() < 0.5)
        elif producer_id < 0:
            data = batch(records, chance.randrange(60), 1_000 + number)
        else:
            data = batch(
                records,
                chance.randrange(60),
                1_000 + number + chance.choice([0, 0, -20, 15]),
                producer_id=producer_id,
                producer_epoch=producer_epoch,
                sequence=sequences.get(producer_id, 0),
                transactional=producer_id in TRANSACTIONAL,
            )
            sequences[producer_id] = sequences.get(producer_id, 0) + records
            begun |= {producer_id} & {*TRANSACTIONAL}
        offset += chance.choice([0, 0, 0, 0, 3]) if batches else 0
        leader_epoch += 2 * (chance.random() < 0.03)
        patch_offset_and_epoch(data, 0, base_offset=offset, leader_epoch=leader_epoch)
        batches.append(bytes(data))
        offset = read_header(data).next_offset
    return batches


def followed(batches):
    log = Disk(CONFIG).open()
    for one in batches:
        log.append_as_follower(memoryview(one))
    return log


def copy(log, batches, chance):
    """Resume at the log's end, with frames of any size."""
    rest = [one for one in batches if read_header(one).base_offset >= log.log_end_offset]
    while rest:
        count = chance.choice([1, 7, 40, 200])
        log.append_as_follower(memoryview(b"".join(rest[:count])), is_checked=True)
        del rest[:count]


def responses(log):
    """What clients and followers can learn from a log that leads."""
    end = log.log_end_offset
    return {
        "records": served(log),
        "epochs": log.epochs.entries,
        "producers": log.producers.summary(),
        "last stable offset": log.producers.first_undecided_offset(end),
        "aborted": [
            log.aborted_transactions(offset, offset + 5) for offset in range(0, end - 5, 7)
        ],
        "by time": [log.offset_for_timestamp(at, end) for at in range(975, 1_180, 2)],
        "newest": log.max_timestamp_offset(end),
    }


def retries(log, batches):
    """The response to a retry of each of the last batches."""
    found = []
    for one in batches[-60:]:
        if (header := read_header(one)).producer_id in PLAIN:
            try:
                appended = append(log, memoryview(bytearray(one)), log.epochs.newest_epoch)
                found.append((appended.duplicate, appended.base_offset == header.base_offset))
            except ProtocolError as error:
                found.append(error.code)
    return found


def test_a_copy_needs_only_the_ends_of_long_transactions(monkeypatch):
    monkeypatch.setattr(runs, "_RECENT_TRANSACTIONAL_MAX", 0)
    for seed in range(examples(10)):
        batches, log = (
            history(random.Random(seed), 400),
            Disk(replace(CONFIG, segment_bytes=10**6)).open(),
        )
        log.append_as_follower(memoryview(b"".join(batches)), is_checked=True)
        assert responses(log) == responses(followed(batches)), seed


@pytest.mark.parametrize("has_blocks", [True, False])
def test_a_copy_leads_like_a_replica_that_has_followed(has_blocks):
    for seed in range(examples(25)):
        chance = random.Random(seed)
        batches, disk = history(chance), Disk(CONFIG, seed, blocks=has_blocks)
        follower, log = followed(batches), disk.open()
        copy(log, batches, chance)
        end = log.log_end_offset
        assert log.skipped.before(end) == follower.skipped.before(end), seed
        assert max(one.size for one in log.segments) <= CONFIG.segment_bytes
        expected = responses(follower)
        assert responses(log) == expected, seed
        scrub(log)
        check_recorded(log)
        log = chance.choice([disk.open, disk.restart, disk.process_crash])()
        assert responses(log) == expected, seed
        assert not log.directory.damage_count
        assert retries(log, batches) == retries(follower, batches), seed
        assert (True, True) in retries(log, batches)


@pytest.mark.slow
@pytest.mark.parametrize("crash", [Disk.process_crash, Disk.power_cut])
def test_a_crash_at_each_operation_of_a_copy_leaves_a_prefix_from_which_it_resumes(crash):
    batches = history(random.Random(1), 90)
    expected = responses(followed(batches))
    for operations in range(1_000):
        disk, chance = Disk(CONFIG, operations), random.Random(2)
        log, is_done = disk.open(), False
        disk.vfs.crash_after(operations)
        with contextlib.suppress(SimulatedCrash):
            for count in (30, 60, 90):
                copy(log, batches[:count], chance)
                take_recovery_snapshot(log)
                disk.commit(log)
            is_done = True
        log = crash(disk)
        kept = [one for one in batches if read_header(one).base_offset < log.log_end_offset]
        assert log.producers.summary() == followed(kept).producers.summary(), operations
        copy(log, batches, chance)
        assert responses(log) == expected, operations
        check_recorded(log)
        if is_done:
            break
    assert is_done
    assert operations > 30


def test_a_run_creates_objects_only_for_the_last_batches_of_a_producer():
    data = replicated(*(batch(producer_id=1, sequence=n) for n in range(100)), base_offset=0)
    run = runs.read_batch_run(data, len(data), gap=2_000, batches_kept=5)
    assert run.producer_batch_positions == [position for position, _ in iter_headers(data)][-5:]
    assert (run.count, len(run.marks), run.last.base_offset) == (100, 9, 99)


def test_a_gap_beyond_the_indexes_begins_a_new_segment():
    log, far = Disk(CONFIG).open(), RELATIVE_OFFSET_MAX
    parts = (replicated(batch(), base_offset=offset) for offset in (0, 1, 2, far, far + 1))
    log.append_as_follower(memoryview(b"".join(parts)), is_checked=True)
    assert [*served(log)] == [0, 1, 2, far, far + 1]
    assert len(log.segments) == 2


@pytest.mark.parametrize(
    ("data", "code"),
    [
        (replicated(batch(), base_offset=0, leader_epoch=3), ErrorCode.OFFSET_OUT_OF_RANGE),
        (replicated(batch(), base_offset=1, leader_epoch=2), ErrorCode.CORRUPT_MESSAGE),
        (replicated(batch(), base_offset=1, leader_epoch=3)[:-1], ErrorCode.CORRUPT_MESSAGE),
        (memoryview(bytes(30)), ErrorCode.CORRUPT_MESSAGE),
    ],
    ids=["below the end", "older epoch", "torn", "no batch"],
)
def test_a_run_that_does_not_continue_the_log_is_refused(data, code):
    log = followed([replicated(batch(), base_offset=0, leader_epoch=3)])
    with pytest.raises(ProtocolError) as raised:
        log.append_as_follower(data, is_checked=True)
    assert (raised.value.code, log.log_end_offset) == (code, 1)


def test_a_run_that_ends_below_the_log_end_is_corrupt():
    log = Disk().open()
    log.append_as_follower(replicated(batch(), batch(), base_offset=0))
    end_offset = log.log_end_offset
    data = bytes(replicated(batch(), base_offset=end_offset)) + bytes(
        replicated(batch(), base_offset=0)
    )
    with pytest.raises(ProtocolError) as raised:
        log.append_as_follower(memoryview(data), is_checked=True)
    assert raised.value.code is ErrorCode.CORRUPT_MESSAGE
    assert log.log_end_offset == end_offset
