"""Copies of a cluster do not harm its archive, and the simulation notices if they do."""

from __future__ import annotations

import pytest

from ottla.core.health.problems import ProblemKind
from storage.archive import layout
from storage.generated.archive_pb2 import Pin
from tests.simulation.archive.settings import TIERED
from tests.simulation.campaign import run_many
from tests.simulation.histories.planted import FORKED, HISTORY_PLANTED
from tests.simulation.histories.settings import HISTORIES_FROM, scripted
from tests.simulation.histories.world import HistoryWorld
from tests.simulation.ledger import Violation
from tests.simulation.limits import JOBS
from tests.simulation.planted import Planted

_SCRIPTS = {one.settings(0).events: one for one in HISTORY_PLANTED}


def run(*events: str, **plan: int) -> HistoryWorld:
    world = HistoryWorld(0, scripted(*events, **plan))
    world.run()
    return world


@pytest.mark.parametrize("planted", HISTORY_PLANTED, ids=lambda one: one.name)
def test_a_planted_fault_is_found(planted: Planted) -> None:
    with planted.planted(), pytest.raises(Violation, match=r"not own|not expired|foreign batch"):
        HistoryWorld(0, planted.settings(0)).run()


@pytest.mark.parametrize("planted", _SCRIPTS.values(), ids=lambda one: one.name)
def test_the_same_run_passes_without_its_planted_fault(planted: Planted) -> None:
    report = HistoryWorld(0, planted.settings(0)).run()
    assert report.counts["histories: tiered records"] > 0


def test_the_loser_of_a_race_takes_over_at_once_and_pins_its_own_manifest() -> None:
    world = run("racing clone", "wait")
    assert world.counts["histories: heads written twice"]
    (loser,) = (one for one in world.clusters if "." in one.history_id)
    last = [
        key for key in loser.past.manifests if layout.cluster_id_of_key(key) != loser.history_id
    ][-1]
    first = loser.past.manifests[loser.past.manifests.index(last) + 1]
    assert world.archived.committed[first].made_s < world.archived.committed[last].made_s + 3
    pins = [item for item in world.store.objects.items() if "/pins/" in item[0]]
    assert last in {layout.decode(Pin, *item).manifest_key for item in pins}


@pytest.mark.parametrize("lag_ms_max", [2_000, 6_000])
def test_a_wrong_clock_frees_no_pin_of_a_running_cluster(lag_ms_max: int) -> None:
    events = ("clone", "take-over:1", "clock ahead:0", "retire:0", "prune:0")
    world = run("create", *events, lag_ms_max=lag_ms_max)
    assert any("/pins/" in key for key in world.store.objects)


def test_an_older_copy_is_recognised_after_restarts(caplog) -> None:
    world = run("crash", "wait", "crash", "wait", "stale archive")
    assert "another cluster's" not in caplog.text
    assert not world.archived.may_lack(world.clusters[0], 0)


def test_a_take_over_reports_the_records_of_the_other_branch(caplog) -> None:
    run(*FORKED)
    assert "history-0 that may be another cluster's" in caplog.text


def test_a_take_over_ends_the_wait_for_a_manifest_that_is_gone(caplog) -> None:
    class Stalled(HistoryWorld):
        async def _recover(self, cluster) -> None:
            remedies = {one.kind: one.remedy for one in cluster.brokers[0].archive.problems()}
            assert "take-over" in remedies[ProblemKind.RESTORE_STALLED]
            copied = self.archived.committed[self.archived.promises.latest[cluster.history_id]]
            cluster.past.ends.clear()  # the rest was only on the disks
            cluster.past.ends[TIERED] = len(copied.tiered)
            self.archived.committed[cluster.past.manifests[-1]].ends.clear()
            await super()._recover(cluster)

    world = Stalled(0, scripted("wait", "stale archive", "disks lost", "wait"))
    world.run()
    assert world.counts["histories: tiered records"]
    assert not world.counts["histories: tiered records given up"]
    assert "their leaders have: events-0" in caplog.text


@pytest.mark.process
def test_a_clone_whose_manifest_is_gone_gets_leaders_and_takes_over() -> None:
    """In this seed, the longest log is that of a broker that is no last-known member."""
    _, failed = run_many([HISTORIES_FROM + 55], JOBS)
    assert not [outcome.violation for outcome in failed]
