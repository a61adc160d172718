"""While a fault lasts, everything that can safely serve does serve."""

import ast
import inspect
import re

import pytest

from tests.simulation.campaign import named, run_each, run_many, run_planted
from tests.simulation.lasting import oracle
from tests.simulation.lasting.settings import (
    LASTING_FAULTS,
    LASTING_FROM,
    Fault,
    LastingSettings,
    draw_lasting,
)
from tests.simulation.limits import JOBS

pytestmark = pytest.mark.process

SYMPTOMS = {
    "a deaf controller stays": "not served: acks=all",
    "one witness is not enough": "not served: reads",
    "Metadata omits a broker that serves": "not served: .*: no response from b1",
    "any missed change stops a broker": "not served: .*NOT_LEADER_OR_FOLLOWER",
    "a refusal counts for ever": "not served: leaders in Metadata",
    "a client stays with stale brokers": "not served: acks=1 .*NOT_LEADER_OR_FOLLOWER",
    "a leader keeps a partition from its last follower": "not served: acks=all",
    "a leader resigns with acknowledged records": "resigns to .* lacks the acknowledged offset",
}
SERVICES = (
    "acks=all",
    "acks=1",
    "reads",
    "end offsets",
    "groups",
    "committed offsets",
    "transactions",
    "final errors",
    "share groups",
    "commands",
    "leaders in Metadata",
)


def test_every_service_works_under_each_kind_of_lasting_fault() -> None:
    report, failed = run_many(range(LASTING_FROM, LASTING_FROM + len(LASTING_FAULTS)), JOBS)
    assert not failed
    assert [kind for kind in LASTING_FAULTS if not report.faults[kind]] == []
    assert [service for service in SERVICES if not report.counts[f"served: {service}"]] == []


@pytest.mark.parametrize("name", SYMPTOMS)
def test_a_planted_fault_is_found_in_a_run_that_passes_without_it(name: str) -> None:
    ((planted, found, _),) = run_planted([named(f"lasting: {name}")], JOBS)
    assert found is not None
    assert re.search(SYMPTOMS[name], found.violation)
    (sound,) = run_each(found.seed, [planted.settings(found.seed)], JOBS)
    assert not sound.violation


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="Transactions and share groups stop if the leader of their partition and their "
    "coordinator cannot reach each other, although a third broker reaches both.",
)
def test_transactions_and_share_groups_work_although_one_link_is_dropped() -> None:
    settings = LastingSettings(faults=(Fault("link dropped", "leader"),), demands_relays=True)
    (outcome,) = run_each(4, [settings], JOBS)
    assert not outcome.violation


@pytest.mark.xfail(
    strict=True,
    raises=AssertionError,
    reason="Clients stay with a replaced leader, and cannot write, if a firewall refuses all of "
    "that broker's connections to other nodes.",
)
def test_clients_leave_a_broker_whose_connections_are_all_refused() -> None:
    (outcome,) = run_each(700_072, [draw_lasting(700_072)], JOBS)
    assert not outcome.violation


def test_the_oracle_imports_only_the_standard_library() -> None:
    nodes = [*ast.walk(ast.parse(inspect.getsource(oracle)))]
    modules = {node.module for node in nodes if isinstance(node, ast.ImportFrom)}
    assert modules <= {"__future__", "collections.abc", "dataclasses", "enum"}
    assert not any(isinstance(node, ast.Import) for node in nodes)
