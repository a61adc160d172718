"""The short form of `make chaos APP=…`: both modes at once, and each kind of fault once."""

from pathlib import Path

from tests.chaos.listener.campaign import ROLES, SIGNALS, Plan, run
from tests.chaos.listener.history import MODES


def test_listeners_keep_their_guarantees_while_processes_and_brokers_die(tmp_path: Path) -> None:
    plan = Plan(MODES, seed=1, seconds=0, records_per_second=200, session_ms=2_000)
    for outcome in run(plan, tmp_path):
        assert not outcome.verdict.violations, str(outcome)
        assert set(outcome.faults) == {*SIGNALS, *ROLES}
        assert {one.failures for one in outcome.history.inputs} == {None, 0, 1, 2, 3}
