"""A fetcher whose partitions are all idle waits in a fetch session."""

from __future__ import annotations

import pytest

from broker.mirror.copying import routing
from controller.metadata.mirror_state import MirrorState
from tests.support.mirror.model_source import ModelLog, mirroring
from tests.support.steps import Steps
from tests.support.virtual_time import on_virtual_time


class MirrorSteps(Steps):
    def _trace(self, frame, event, argument):
        is_mirror = frame.f_globals.get("__name__", "").startswith("broker.mirror")
        return super()._trace(frame, event, argument) if is_mirror else None


@on_virtual_time
async def test_waiting_for_records_does_not_cost_more_with_more_partitions(monkeypatch):
    """Redpanda issue 4620: an idle consumer of empty topics kept the broker's CPU busy."""
    monkeypatch.setattr(routing, "REFRESH_MS_MAX", 60_000)  # this reads the source's metadata
    counts = []
    for partitions in (1, 100):
        async with mirroring(*(ModelLog() for _ in range(partitions))) as target:
            await target.wait()
            with MirrorSteps() as steps:
                await target.wait(10)
            counts.append(steps.count)
            assert target.source.requests[-1].topics == []
            assert target.report().lag_ms == 0
    assert 0 < counts[1] < 1.1 * counts[0]


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda target, log: log.write(), id="record"),
        pytest.param(lambda target, log: setattr(log, "start", 2), id="start"),
        pytest.param(lambda target, log: log.elect(), id="election"),
        pytest.param(lambda target, log: target.elect(), id="local election"),
        pytest.param(
            lambda target, log: (target.source.sessions.clear(), log.write()), id="evicted"
        ),
    ],
)
@pytest.mark.parametrize("sessions_max", [0, 10])
@on_virtual_time
async def test_an_idle_copy_follows_a_change_at_once(change, sessions_max):
    log = ModelLog()
    log.write(3)
    async with mirroring(log) as target:
        target.source.sessions_max = sessions_max
        await target.wait()
        assert len(target.source.sessions) == min(sessions_max, 1)
        change(target, log)
        await target.wait(1.5)
        target.assert_equal()
        await target.wait()
        assert len(target.source.sessions) == min(sessions_max, 1)


@on_virtual_time
async def test_idle_time_is_no_lag_but_an_outage_is():
    log = ModelLog()
    log.write()
    settings = {"cleanup.policy": "compact", "delete.retention.ms": "10000"}
    async with mirroring(log, settings=settings) as target:
        await target.wait(20)
        log.end += 5
        log.write()
        await target.wait(10)
        assert target.mirrored.state is MirrorState.MIRRORING
        target.source.is_down = True
        await target.wait(5)
        assert 4_000 < target.report().lag_ms < 6_000
