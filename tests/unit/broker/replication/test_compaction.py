"""Three replicas compact on their own, come and go, and still mean the same."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from storage.manifest.marker_files import COMPACTION_STATE_FILE
from storage.vfs import OpenMode
from tests.support.storage.compaction import keyed, records_of
from tests.support.storage.disk import marker, read_all
from tests.unit.broker.replication.compacting_replicas import (
    BOUND_MS,
    EXPIRY_MS,
    KEPT,
    NODES,
    Replicas,
    deleted_while_3_is_away,
)


def with_unfinished_copy():
    replicas = deleted_while_3_is_away()
    replicas.age(BOUND_MS)
    replicas.connect(3)
    while not 0 < replicas.of[3].log_end_offset < 5:
        replicas.step(3)
    return replicas


def test_a_tombstone_waits_for_an_absent_replica_and_goes_after_its_return():
    replicas = deleted_while_3_is_away()
    replicas.age(EXPIRY_MS)
    assert replicas.with_tombstone() == [1, 2]
    assert replicas.leader.compaction.followers_blocking_removal() == (3,)
    replicas.check_all_have(KEPT)
    replicas.age(EXPIRY_MS)
    assert (replicas.with_tombstone(), replicas.copies()) == ([], 0)
    replicas.check_all_have(KEPT)


def test_a_long_wait_is_a_problem():
    replicas = deleted_while_3_is_away()
    replicas.age(EXPIRY_MS)
    problems, led = replicas.hosts[1].compaction.problems, [("t", replicas.leader.compaction)]
    assert not [*problems(led)]
    replicas.pass_time(BOUND_MS // 2)
    assert "on broker 3" in next(problems(led)).cause


def test_replicas_without_a_reason_of_their_own_compact_for_another_and_then_rest():
    replicas = deleted_while_3_is_away()
    replicas.check_all_have(KEPT)
    replicas.age(EXPIRY_MS, seals=[2])
    assert replicas.with_tombstone() == []
    assert not any(replicas.compact(node) for node in NODES)


@pytest.mark.parametrize("event", ["none", "election", "restart", "rot", "policy", "new disk"])
def test_after_the_bound_the_absent_replica_is_copied_anew(event):
    replicas = deleted_while_3_is_away()
    replicas.age(BOUND_MS)
    assert replicas.with_tombstone() == []
    log = replicas.of[2].log
    if event == "rot":
        replicas.hosts[2].vfs.open(f"{log.folder}/{COMPACTION_STATE_FILE}", OpenMode.WRITE).pwrite(
            b"\0", 11
        )
    if event in ("restart", "rot", "new disk"):
        replicas.disconnect(2)
        replicas.restart_without_checkpoints(2, loses_disk=event == "new disk")
        replicas.connect(2)
        replicas.talk()
    if event == "policy":
        log.configure(replace(log.config, cleanup_policy=frozenset({"delete"})))
    if event != "none":
        replicas.elect(2)
    replicas.check_all_have(KEPT)
    assert replicas.copies() == 1


@pytest.mark.parametrize("step_ms", [EXPIRY_MS, BOUND_MS])
@pytest.mark.parametrize("commits", [False, True])
def test_a_missed_marker_does_not_join_two_transactions(commits, step_ms):
    replicas = Replicas()
    replicas.write(b"a", b"1", producer_id=7, sequence=0, transactional=True)
    replicas.disconnect(3)
    replicas.append(marker(7, commit=commits))
    replicas.write(b"a" if commits else b"b", b"2")
    replicas.age(step_ms)
    assert any(one.is_control for one in read_all(replicas.leader.log)) == (step_ms < BOUND_MS)
    if not commits:
        replicas.write(b"b", b"2", producer_id=7, sequence=1, transactional=True)
        replicas.append(marker(7, commit=True))
    replicas.check_all_have({b"a" if commits else b"b": b"2"})


def test_a_slow_copy_holds_overdue_tombstones_back_and_survives_a_restart():
    replicas = with_unfinished_copy()
    replicas.write(b"k0", None)
    replicas.age(BOUND_MS)
    assert replicas.with_tombstone() == [1, 2]
    replicas.disconnect(3)
    replicas.restart_without_checkpoints(3)
    replicas.check_all_have({key: b"v" for key in KEPT if key != b"k0"})
    assert replicas.copies() == 1


@pytest.mark.parametrize("is_connected", [False, True])
def test_a_copy_that_a_removal_overtakes_begins_again(is_connected, monkeypatch):
    replicas = with_unfinished_copy()
    if is_connected:  # as if the pass had begun before the copy
        monkeypatch.setattr(
            type(replicas.leader.compaction), "_removable_offset_after_timeout", lambda *_: 99
        )
    else:
        replicas.disconnect(3)
    replicas.write(b"k0", None)
    replicas.age(BOUND_MS)
    replicas.check_all_have({key: b"v" for key in KEPT if key != b"k0"})
    assert replicas.copies() == 2


@pytest.mark.parametrize("reason", ["eligible", "unclean election", "leader has damage"])
def test_an_outdated_log_that_may_be_needed_is_not_emptied(reason):
    replicas = deleted_while_3_is_away()
    replicas.age(BOUND_MS)
    before, log = records_of(replicas.of[3].log), replicas.leader.log
    if reason == "eligible":
        replicas.change(isr=NODES)
    elif reason == "unclean election":
        replicas.of[3].is_unmatched = True
    else:
        log.segments[0].file.pwrite(b"\xff", 65)
        log.damage.suspect(0, 9)
    replicas.connect(3)
    replicas.talk()
    assert records_of(replicas.of[3].log) == before


def test_a_copy_of_a_compacted_log_finds_where_an_absent_replica_has_diverged():
    replicas = Replicas()
    replicas.write(b"k", b"1")
    replicas.leader.append(keyed((b"uncommitted", b"v")), acks=1)
    replicas.elect(2)
    replicas.disconnect(1)
    replicas.write(b"k", b"2")
    replicas.write(b"k", b"3")
    replicas.compact(2)
    replicas.disconnect(3)
    replicas.restart_without_checkpoints(3, loses_disk=True)
    replicas.connect(3)
    replicas.talk()
    replicas.elect(3)
    replicas.check_all_have({b"k": b"3"})


@pytest.mark.parametrize("seed", range(5))
def test_replicas_agree_after_any_history(seed):
    rng, replicas, table, opened = random.Random(seed), Replicas(), {}, None
    for number in range(150):
        node, key, draw = rng.choice(NODES), b"k%d" % rng.randrange(12), rng.random()
        if draw < 0.3:
            table[key] = rng.choice([None, b"%d" % number])
            replicas.write(key, table[key])
        elif draw < 0.4 and opened is None:
            opened = (b"t" + key, b"%d" % number)
            replicas.write(*opened, producer_id=7, transactional=True)
        elif draw < 0.5 and opened is not None:
            replicas.append(marker(7, commit=(commits := rng.random() < 0.5)))
            table.update([opened] if commits else [])
            opened = None
        elif draw < 0.56:
            replicas.compact(node)
        elif draw < 0.62:
            replicas.age(rng.choice([EXPIRY_MS, BOUND_MS]), seals=[node])
        elif draw < 0.68:
            replicas.talk(replicas.view.isr)
            replicas.elect(rng.choice(replicas.view.isr))
        elif node in replicas.streams and draw < 0.8:
            replicas.disconnect(node)
            if draw < 0.72:
                replicas.restart_without_checkpoints(node, loses_disk=draw < 0.7)
        elif node != replicas.view.leader_id:
            if node not in replicas.streams:
                replicas.connect(node)
            for _ in range(rng.randrange(30)):
                replicas.step(node)
        if opened is None and number % 3 == 0:
            for member in replicas.view.isr:
                if replicas.of[member].log_end_offset == replicas.leader.log_end_offset:
                    assert replicas.table(member) == {k: v for k, v in table.items() if v}
    replicas.append(marker(7, commit=False))
    replicas.check_all_have({key: value for key, value in table.items() if value})
    replicas.age(EXPIRY_MS)
    assert replicas.with_tombstone() == []
