"""All features together return what was written, while disks rot and days pass."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from tests.simulation.ageing.settings import FIELDS, INDEXES
from tests.simulation.campaign import named, run_each, run_planted
from tests.simulation.limits import JOBS
from tests.simulation.settings import AGEING_FROM, settings_of

pytestmark = pytest.mark.process

SYMPTOMS = {
    "fetch unchecked": "a reader receives what nobody wrote",
    "source unchecked": "a repair receives what nobody wrote",
    "damaged source believed": (
        r"record_count=0|must have the value|a reader at \d+ receives|skips|the search for time"
    ),
    "tombstone removed": "must have no value",
    "marker removed": "consumers stop at|aborted or undecided",
    "rolls only at an append": "max.compaction.lag.ms has passed",
    "producers made young": "producers have not expired",
    "own clock deletes": "deleted before its true time",
}


def test_every_replica_returns_what_was_written() -> None:
    seed = AGEING_FROM + 1
    drawn = settings_of(seed)
    short = replace(
        drawn,
        trouble_s=6.0,
        segment_bytes=1_024,
        archive=replace(drawn.archive, local_bytes=1),
        ageing=replace(drawn.ageing, rots=(*FIELDS, *INDEXES), rot_pause_s=0.1),
    )
    (outcome,) = run_each(seed, [short], JOBS)
    assert not outcome.violation
    for event in (
        "audits of followers",
        "batches sent for a repair",
        "compactions",
        "transactions ended",
        "offsets of groups compared",
        "responses checked: OffsetFetch",
        "share verdicts confirmed",
        "archive: tables compared",
        "archive: remote fetches",
    ):
        assert outcome.report.counts[event], event


def test_planted_faults_are_found() -> None:
    chosen = [named(f"ageing: {name}") for name in SYMPTOMS]
    results = run_planted(chosen, JOBS)
    for symptom, (planted, found, _) in zip(SYMPTOMS.values(), results, strict=True):
        assert found is not None, planted.name
        assert re.search(symptom, found.violation), planted.name
