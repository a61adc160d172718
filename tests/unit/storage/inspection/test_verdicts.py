"""`ottla log verify` names the verdicts that the next start then applies."""

import contextlib
import errno
import itertools

import pytest
from crc32c import crc32c

from storage.checkpoints.cache import Checkpoints
from storage.errors import LogDamaged
from storage.inspection import directory_check, show
from storage.inspection.check_inputs import CheckOptions
from storage.inspection.directory_check import check_directories
from storage.inspection.dump import DumpError, dump_file
from storage.inspection.rows import row_text
from storage.inspection.selection import select_logs
from storage.log.expiry import delete_old_segments
from storage.vfs import OpenMode, read_file
from tests.support.storage.compaction import COMPACTED, compact, keyed
from tests.support.storage.disk import FOLDER, Disk, append, batch, fill, marker
from tests.support.storage.inspection import change, check, messages, stopped
from tests.support.storage.read_only_vfs import ReadOnlyVfs

MANIFEST = f"{FOLDER}/manifest"
BATCH_BYTES = 171


def verdicts(report):
    """All but the intact ones, as `--json` has them."""
    found = [one for one in report.as_json()["verdicts"] if one["verdict"] != "intact"]
    return [(one["verdict"], one["base_offset"], one["end_offset"]) for one in found]


def put(disk, path, data):
    file = disk.vfs.open(path, OpenMode.CREATE)
    file.truncate(0)
    file.write(data)


def cut(disk, base_offset, size):
    disk.vfs.open(disk.path(base_offset), OpenMode.WRITE).truncate(size)


def of_another_log(disk, base_offset):
    other = Disk()
    log = other.open()
    for number in range(20):
        append(log, batch(1, timestamp_ms=7_000 + number))
    put(disk, disk.path(base_offset), read_file(other.vfs, other.path(base_offset)))


def started(disk):
    """(the damaged ranges, the log end offset, the kinds of kept files) after a start and a scrub
    of all batches. None if the log stays closed."""
    disk.start()
    try:
        log = disk.open(is_replicated=True)
    except LogDamaged:
        return None
    log.damage.suspect(log.log_start_offset, log.log_end_offset)
    kept = {name.rpartition(".")[2] for name in disk.files()} & {"torn", "cut", "replaced"}
    return (
        [(one.base_offset, one.end_offset) for one in log.damage.ranges],
        log.log_end_offset,
        kept,
    )


def predicted(report):
    """The same, from the verdicts."""
    if any("copies the log anew" in one.next_start for one in report.verdicts):
        return None
    found = verdicts(report)
    ranges = [one[1:] for one in found if one[0] in ("damaged", "missing", "foreign")]
    ends = [base for name, base, end in found if end is None and name != "leftover"]
    actions = " ".join(one.next_start for one in report.verdicts)
    kept = {kind for kind in ("torn", "cut", "replaced") if f".{kind}" in actions}
    return ranges, min(ends, default=20), kept


def test_each_segment_of_a_sound_log_is_intact():
    report = check(stopped())
    shown = report.as_json()
    assert [
        (one["verdict"], one["base_offset"], one["end_offset"]) for one in shown["verdicts"]
    ] == [("intact", base, base + 5) for base in (0, 5, 10, 15)]
    assert shown["manifest_generation"] > 0
    assert (shown["standing"], show.verdict_text(report)) == ("sound", "intact")


@pytest.mark.parametrize(
    ("spoil", "expected", "severity"),
    [
        (lambda d: d.vfs.unlink(d.path(5)), ("missing", 5, 10), "error"),
        (lambda d: d.vfs.unlink(d.path(0)), ("missing", 0, 5), "error"),
        (lambda d: d.vfs.unlink(d.path(15)), ("missing", 15, 20), "error"),
        (lambda d: cut(d, 5, 0), ("missing", 5, 10), "error"),
        (lambda d: cut(d, 5, 2 * BATCH_BYTES), ("missing", 7, 10), "error"),
        (lambda d: cut(d, 5, 2 * BATCH_BYTES + 70), ("missing", 7, 10), "error"),
        (lambda d: cut(d, 15, 2 * BATCH_BYTES), ("missing", 17, 20), "error"),
        (lambda d: of_another_log(d, 10), ("foreign", 10, 15), "error"),
        (lambda d: change(d, d.path(5), BATCH_BYTES + 100, b"?"), ("damaged", 6, 7), "error"),
        (lambda d: change(d, d.path(5), BATCH_BYTES, bytes(200)), ("damaged", 6, 8), "error"),
        (lambda d: change(d, d.path(15), 4 * BATCH_BYTES + 99, b"?"), ("damaged", 19, 20), "error"),
        (lambda d: put(d, d.path(7), bytes(batch(1))), ("leftover", 7, None), "warning"),
        (lambda d: change(d, d.path(5), 5 * BATCH_BYTES, bytes(9)), ("torn", 10, 10), "error"),
    ],
    ids=[
        *("removed", "first removed", "last removed", "emptied", "shortened", "cut in a batch"),
        *("last shortened", "foreign", "a bit", "two batches", "last batch", "unlisted", "longer"),
    ],
)
def test_a_start_does_what_the_verdict_says(spoil, expected, severity):
    disk = stopped()
    spoil(disk)
    report = check(disk)
    assert verdicts(report) == [expected]
    assert show.verdict_text(report) == expected[0]
    assert any(f"; {expected[0]} " in message for message in messages(report, severity))
    assert bool(report.findings.errors) == (severity == "error")
    assert started(disk) == predicted(report)


@pytest.mark.parametrize("manifests", [False, True])
@pytest.mark.parametrize("has_power", [False, True], ids=["power cut", "killed"])
@pytest.mark.parametrize("base_offset", [5, 10, 15])
@pytest.mark.parametrize("position", [100, 2 * BATCH_BYTES + 16, 4 * BATCH_BYTES + 100])
@pytest.mark.parametrize("is_cut", [False, True], ids=["flipped", "cut"])
def test_a_start_after_a_crash_does_what_the_verdict_says(
    manifests, has_power, base_offset, position, is_cut
):
    disk = Disk(manifests=manifests)
    log = disk.open()
    fill(log, 10)
    log.flush()
    disk.commit(log)
    fill(log, 10)
    disk.vfs.process_crash()
    if not has_power:
        change(disk, "/data/stop.mark", 0, bytes(100))
    if is_cut:
        cut(disk, base_offset, position)
    else:
        change(disk, disk.path(base_offset), position, b"?")
    report = check(disk)
    assert verdicts(report)
    assert started(disk) == predicted(report)


def test_removed_first_segments_are_missing_without_a_manifest_too():
    disk = stopped(manifests=False)
    disk.vfs.unlink(disk.path(0))
    report = check(disk)
    assert verdicts(report) == [("missing", 0, 5)]
    assert report.findings.errors
    assert not verdicts(check(disk, stored=False))


def test_a_file_whose_deletion_is_recorded_is_no_problem():
    disk = Disk()
    log = disk.open()
    fill(log, 20)
    log.flush()
    first = read_file(disk.vfs, disk.path(0))
    log.advance_log_start(5)
    delete_old_segments(log, disk.clock.timestamp_ms(), 20)
    disk.manager.close()
    put(disk, disk.path(0), first)
    report = check(disk)
    assert (verdicts(report), report.has_no_problems) == ([("deleted", 0, None)], True)


@pytest.mark.parametrize("field", ["leader epoch", "record"])
def test_the_digest_finds_another_batch_in_the_middle_of_a_segment(field):
    disk = stopped()
    data = bytearray(read_file(disk.vfs, disk.path(15)))
    if field == "leader epoch":  # a rising epoch contradicts no neighbour
        data[4 * BATCH_BYTES + 15] = 1
    else:
        data[2 * BATCH_BYTES + 100] ^= 1
        crc = crc32c(data[2 * BATCH_BYTES + 21 : 3 * BATCH_BYTES])
        data[2 * BATCH_BYTES + 17 : 2 * BATCH_BYTES + 21] = crc.to_bytes(4)
    put(disk, disk.path(15), data)
    report = check(disk, stored=False)
    assert verdicts(report) == [("foreign", 15, 20)]
    assert "digest" in messages(report)[0]


def test_a_transaction_index_is_compared_with_the_manifest():
    disk = Disk()
    log = disk.open()
    append(log, batch(1, producer_id=7, sequence=0, transactional=True))
    append(log, marker(7, commit=False), internal=True)
    disk.manager.close()
    change(disk, disk.path(0, ".txnindex"), 33, b"?")
    assert messages(check(disk), "warning") == [
        "it contradicts its checksum; the broker rebuilds it"
    ]


@pytest.mark.parametrize("spoil", ["removed", "damaged", "older"])
def test_a_manifest_that_its_copy_contradicts_is_an_error(spoil):
    disk = stopped()
    older = read_file(disk.vfs, MANIFEST)
    disk.start()
    fill(disk.open(), 5)
    disk.manager.close()
    disk.vfs.unlink(MANIFEST)
    if spoil != "removed":
        put(disk, MANIFEST, older if spoil == "older" else bytes(len(older)))
    report = check(disk)
    assert "the next start uses the copy" in messages(report)[0]
    assert (verdicts(report), report.as_json()["standing"]) == ([], "shortened")


def test_a_log_without_its_manifest_and_the_copy_is_unproven():
    disk = stopped()
    disk.vfs.unlink(MANIFEST)
    assert check(disk, stored=False).has_no_problems  # it may not be imported yet
    disk.store.values.clear()
    report = check(disk)
    assert (verdicts(report), report.as_json()["standing"]) == ([("unproven", 0, None)], "unproven")
    assert report.findings.errors


def test_a_manifest_of_a_newer_release_is_an_error_of_that_log():
    disk = stopped()
    covered = (2).to_bytes(4) + (999).to_bytes(2)
    change(disk, MANIFEST, 0, crc32c(covered).to_bytes(4) + covered)
    assert "a newer release wrote it" in messages(check(disk))[0]


def test_a_folder_that_was_set_aside_is_compared_only_with_its_own_manifest():
    disk = stopped()
    aside = f"/data/t-0.{'0' * 32}-diverged"
    disk.vfs.rename(FOLDER, aside)
    disk.store.values.clear()
    disk.start()
    fill(disk.open(), 30, size=50)
    disk.manager.close()
    vfs, store = ReadOnlyVfs(disk.vfs), Checkpoints(disk.store)
    (directory,) = check_directories(
        vfs, select_logs(vfs, [aside]), CheckOptions(), open_store=lambda _: store
    )
    assert directory.logs[0].has_no_problems
    assert directory.logs[0].manifest_generation


def compactable():
    disk = Disk(COMPACTED)
    log = disk.open()
    for number in range(40):
        append(log, keyed((b"k%d" % (number % 3), b"v%d" % number)))
    log.flush()
    disk.commit(log)
    return disk, log


@pytest.mark.parametrize("path", [".log", ".index.cleaned", ".log.cleaned"])
def test_a_compaction_that_a_crash_interrupted_is_judged_as_if_it_were_complete(path):
    disk, log = compactable()
    disk.vfs.fail("rename", errno.EIO, path=path)
    with contextlib.suppress(OSError):
        compact(disk, log)
    disk.manager.close()
    disk.vfs.process_crash()
    assert any(name.endswith(".log.cleaned") for name in disk.files())
    report = check(disk)
    assert (report.has_no_problems, verdicts(report), report.log_end_offset) == (True, [], 40)
    assert started(disk) == ([], 40, set())


def roll(disk, log):
    for number in range(20):
        append(log, keyed((b"k", b"w%d" % number)))
    log.flush()
    disk.commit(log)


def retain(disk, log):
    log.advance_log_start(25)
    assert delete_old_segments(log, disk.clock.timestamp_ms(), 40)


def truncate(disk, log):
    log.truncate_to(3)
    roll(disk, log)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("act", "is_last_try"),
    [*itertools.product([roll, retain, compact], [False, True]), (truncate, False)],
)
def test_no_change_by_a_running_broker_raises_an_alarm(monkeypatch, act, is_last_try):
    if is_last_try:  # a busy log changes during every try
        monkeypatch.setattr(directory_check, "_segment_sizes", lambda *_: {})
    for step in itertools.count(1):
        disk, log = compactable()
        steps = itertools.count(1)

        class Racing(ReadOnlyVfs):
            def __getattribute__(self, name, disk=disk, log=log, step=step, steps=steps):
                if name in ("open", "listdir") and next(steps) == step:
                    act(disk, log)
                return super().__getattribute__(name)

        vfs = Racing(disk.vfs)
        (directory,) = check_directories(
            vfs,
            select_logs(vfs, ["/data"]),
            CheckOptions(),
            open_store=lambda _, disk=disk: Checkpoints(disk.store),
        )
        report = directory.logs[0]
        assert not verdicts(report), (step, report.findings.kept)
        assert report.has_no_problems or is_last_try, (step, report.findings.kept)
        if next(steps) <= step:
            break


def test_a_segment_that_a_broker_rewrites_after_the_survey_is_not_foreign(monkeypatch):
    def rewrite_once(_):
        if not log.truncations:
            log.truncate_to(10)
            fill(log, 10, leader_epoch=1)
            log.flush()

    monkeypatch.setattr(directory_check, "_segment_sizes", lambda *_: {})
    disk = Disk()
    log = disk.open()
    fill(log, 20)
    log.flush()
    vfs = ReadOnlyVfs(disk.vfs)
    (directory,) = check_directories(
        vfs,
        select_logs(vfs, ["/data"]),
        CheckOptions(),
        open_store=lambda _: None,
        progress=rewrite_once,
    )
    assert log.truncations
    assert not verdicts(directory.logs[0])


def test_a_manifest_is_dumped():
    disk = stopped()
    head, *segments = dump_file(disk.vfs, MANIFEST, from_offset=10, max_rows=None, records=False)
    assert (head["type"], head["partition"], head["deleted_below"]) == ("manifest", 0, 0)
    assert row_text(head, full=False).endswith("log start 0 · deleted below 0 · sound")
    assert [(one["base_offset"], one["end_offset"], one["size"]) for one in segments] == [
        (10, 15, 5 * BATCH_BYTES),
        (15, 20, 5 * BATCH_BYTES),
    ]
    assert row_text(segments[0], full=False).endswith("no aborted transactions")
    put(disk, MANIFEST, b"garbage")
    with pytest.raises(DumpError, match="valid manifest"):
        next(dump_file(disk.vfs, MANIFEST, from_offset=0, max_rows=None, records=False))
