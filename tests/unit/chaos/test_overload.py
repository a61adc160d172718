from __future__ import annotations

from tests.chaos.availability import Injury
from tests.chaos.overload import expired_leases, unharmed

LOGS = [
    "broker 1 is silent: fence it\nbroker 3 is dead: fence it\n",
    "broker 2 sent no heartbeat: fence it\nbroker 2 is ready: unfence it\n",
]


def test_a_fenced_broker_counts_unless_a_fault_concerned_it() -> None:
    fenced = expired_leases(LOGS)
    assert unharmed(fenced, []) == [1, 2]
    assert unharmed(fenced, [Injury("pause", "", 0, 1, nodes=frozenset({1}))]) == [2]
    assert unharmed(fenced, [Injury("one way", "", 0, 1, nodes=frozenset({1}))]) == []
