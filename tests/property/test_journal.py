"""The journal only repeats, whenever the power fails (SAFETY.md, rule 72)."""

import sys

import pytest

from ottla.core.errors import ProtocolError
from storage.directories import journal_format, journal_replay
from storage.directories.directory import LogDirectory
from storage.directories.journal import AppendJournal
from storage.segments.write_queue import WriteQueue
from tests.property.journal_story import run_story
from tests.support.examples import examples

_void = LogDirectory.void_journal_entries
_write_round = AppendJournal._write_round


def _void_only_before_a_step(directory, folder):
    if sys._getframe(1).f_code.co_name == "_try_before_change":
        _void(directory, folder)


def _overwrite_live_rounds(journal, entries):
    header, live_from = journal._header, journal._live_from
    _write_round(
        journal, journal_format.encode_round(header.salt, journal._head, live_from, entries)
    )
    return True


def _write_without_a_sync(journal, position, data):
    journal_replay.write_ring(journal._file, journal._header, position, data)


PLANTED = {
    "a change voids nothing": [(WriteQueue, "_try_before_change", lambda _: True)],
    "a new log voids nothing": [(LogDirectory, "void_journal_entries", _void_only_before_a_step)],
    "entries end before their files are synced": [(AppendJournal, "_sync", lambda *_: None)],
    "the ring overwrites live rounds": [(AppendJournal, "_try_round", _overwrite_live_rounds)],
    "a round is not synced": [(AppendJournal, "_write_and_sync", _write_without_a_sync)],
    "a replay syncs no file": [(journal_replay, "sync_together", lambda *_: None)],
}


@pytest.mark.parametrize("seed", range(examples(30, long=1_000)))
def test_a_power_cut_before_any_operation_keeps_all_that_has_counted(seed):
    assert run_story(seed) > 0


@pytest.mark.slow
@pytest.mark.parametrize("name", PLANTED)
def test_a_planted_fault_is_found(name, monkeypatch):
    for planted in PLANTED[name]:
        monkeypatch.setattr(*planted)
    with pytest.raises((AssertionError, ProtocolError)):
        [*map(run_story, range(30))]
