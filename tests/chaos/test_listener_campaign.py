"""The short form of `make chaos APP=…`: both modes at once, and each kind of fault once."""

from pathlib import Path

from tests.chaos.listener.campaign import ROLES, SIGNALS, Plan, run
from tests.chaos.listener.history import MODES


def test_listeners_keep_their_guarantees_while_processes_and_brokers_die(tmp_path: Path) -> None:
    # A busy machine needs seconds for one transaction. If that exceeds a time-out, the listener
    # joins again and repeats its work, and never catches up with input that does not pause.
    plan = Plan(
        MODES,
        seed=1,
        seconds=0,
        records_per_second=200,
        session_ms=6_000,
        transaction_ms=10_000,
        backlog_max=400,
    )
    for outcome in run(plan, tmp_path):
        assert not outcome.verdict.violations, str(outcome)
        assert set(outcome.faults) == {*SIGNALS, *ROLES}
        assert {one.failures for one in outcome.history.inputs} == {None, 0, 1, 2, 3}
