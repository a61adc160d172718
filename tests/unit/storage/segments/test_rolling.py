"""The limits of the active segment, which stand in for the rule that rolls it."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest

from ottla.core.checks import InvariantError
from storage.config import LogConfig
from tests.support.storage.disk import Disk, append, batch, fill, replicated, take_recovery_snapshot

CONFIGS = (
    LogConfig(segment_bytes=1_500),
    LogConfig(roll_bytes=900),
    LogConfig(segment_ms=40),
    LogConfig(segment_index_bytes=60, index_interval_bytes=100),
    LogConfig(cleanup_policy=frozenset({"compact"}), max_compaction_lag_ms=30),
)


def segment_starts(seed: int) -> list[int]:
    chance, log = random.Random(seed), Disk(CONFIGS[seed]).open()
    for step in range(150):
        one, roll = batch(1, chance.randrange(200), 1_000 + 3 * step), chance.random()
        if roll < 0.5:
            append(log, one)
        elif roll < 0.85:
            log.append_as_follower(replicated(one, one, base_offset=log.log_end_offset))
        elif roll < 0.9:
            log.configure(chance.choice(CONFIGS))
        elif roll < 0.97:
            take_recovery_snapshot(log)
        else:
            log.truncate_to(max(log.log_end_offset - 1, 0))
    return [segment.base_offset for segment in log.segments]


@pytest.mark.parametrize("seed", range(len(CONFIGS)))
def test_a_log_rolls_at_the_same_offsets_with_and_without_limits(seed, monkeypatch) -> None:
    starts = segment_starts(seed)
    monkeypatch.setattr("storage.log.log.limits_before_roll", lambda *_: None)
    assert len(starts) > 5
    assert starts == segment_starts(seed)


def test_a_smaller_segment_size_applies_to_the_next_batch() -> None:
    log = Disk(LogConfig()).open()
    fill(log, 10)
    log.configure(LogConfig(segment_bytes=1_000))
    fill(log, 1)
    assert log.active_segment.base_offset == 10


@pytest.mark.parametrize(("policy", "starts"), [("compact", [0, 2]), ("delete", [0])])
def test_only_a_compacted_log_rolls_after_the_maximum_compaction_lag(policy, starts) -> None:
    log = Disk(LogConfig(cleanup_policy=frozenset({policy}), max_compaction_lag_ms=30)).open()
    for timestamp_ms in (1_000, 1_030, 1_031):
        append(log, batch(timestamp_ms=timestamp_ms))
    assert [segment.base_offset for segment in log.segments] == starts


def test_the_checked_mode_finds_limits_that_missed_a_change_of_the_settings() -> None:
    log = Disk().open()
    fill(log, 1)
    log.config = replace(log.config, segment_ms=5)
    with pytest.raises(InvariantError, match="stale state"):
        fill(log, 1)
