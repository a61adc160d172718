"""One repetition of the damage campaign."""

from __future__ import annotations

from pathlib import Path

from tests.chaos.damage.machines import Machines
from tests.chaos.damage.plan import Fault, Outage, Plan
from tests.chaos.damage.repetition import Repetition


def test_a_replica_that_is_elected_with_an_old_disk_costs_no_record(tmp_path: Path) -> None:
    plan = Plan(Fault.SNAPSHOT, 2)
    assert (plan.is_kill, plan.outage) == (True, Outage.IN_TURN)
    with Machines(tmp_path, plan.fault) as cluster:
        result = Repetition(cluster, plan).run()
    assert result.problems == []
    assert min(result.destroyed.values()) > 0
