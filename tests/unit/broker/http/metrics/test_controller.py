from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.http.metrics import controller as module
from broker.http.metrics.controller import controller_families
from ottla.protocol.calls.healing import HealingMove, HealingStatus
from tests.support.broker.metrics_page import values


def quorum(leader_id: int | None = 1) -> Any:
    return SimpleNamespace(
        leader_id=leader_id,
        is_voter=True,
        term=3,
        last_applied=40,
        unapplied=5,
        elections=6,
        waiting_commands=7,
        proposals=8,
        proposal_ns=9_000_000_000,
        proposal_failures=10,
        voter_absences=lambda: {1: False, 2: True},
    )


def partition(leader_id: int | None, isr: tuple[int, ...], replicas: tuple[int, ...]) -> Any:
    return SimpleNamespace(leader_id=leader_id, isr=isr, replicas=replicas, adding_replicas=())


def service(epoch: int | None, *topics: list[Any]) -> Any:
    brokers = [
        SimpleNamespace(active=True, fenced=False),
        SimpleNamespace(active=True, fenced=False),
        SimpleNamespace(active=False, fenced=True),
        SimpleNamespace(active=False, fenced=False),
    ]
    state = SimpleNamespace(
        brokers=dict(enumerate(brokers)),
        configs={},
        topics={
            number: SimpleNamespace(name=f"t{number}", partitions=made)
            for number, made in enumerate(topics)
        },
    )
    return SimpleNamespace(
        active=SimpleNamespace(controller_epoch=epoch),
        mover=SimpleNamespace(
            healing_status=HealingStatus("moving", (HealingMove(bytes_left=7),) * 2),
            healing_change_count=3,
        ),
        image=SimpleNamespace(state=state),
    )


def test_a_standby_controller_reports_its_quorum() -> None:
    found = values(controller_families(quorum(None), service(None)))
    assert found["ottla_controller_active",] == 0
    assert found["ottla_quorum_has_leader",] == 0
    assert found["ottla_quorum_voter",] == 1
    assert found["ottla_quorum_term",] == 3
    assert found["ottla_quorum_last_applied",] == 40
    assert found["ottla_quorum_unapplied_entries",] == 5
    assert found["ottla_quorum_elections_total",] == 6
    assert found["ottla_quorum_proposals_waiting",] == 7
    assert found["ottla_quorum_proposals_total",] == 8
    assert found["ottla_quorum_proposal_seconds_total",] == 9
    assert found["ottla_quorum_proposal_failures_total",] == 10
    assert not any(key[0].startswith("ottla_controller_partitions") for key in found)


def test_the_active_one_tells_of_the_cluster() -> None:
    made = service(
        4,
        [partition(1, (1, 2), (1, 2)), partition(2, (2, 1), (1, 2)), partition(None, (1,), (1, 2))],
        [partition(1, (1,), (1, 2, 3))],
    )
    found = values(controller_families(quorum(), made))
    assert found["ottla_controller_active",] == 1
    assert found["ottla_quorum_has_leader",] == 1
    assert found["ottla_controller_epoch",] == 4
    states = {state: found["ottla_controller_brokers", state] for state in ("active", "fenced")}
    assert states == {"active": 2, "fenced": 1}
    assert found["ottla_controller_brokers", "stopping"] == 1
    assert found["ottla_controller_topics",] == 2
    assert found["ottla_controller_partitions",] == 4
    assert found["ottla_controller_partitions_offline",] == 1
    assert found["ottla_controller_partitions_under_replicated",] == 2
    assert found["ottla_controller_partitions_led_elsewhere",] == 2
    assert (found["ottla_healing_moves",], found["ottla_healing_remaining_bytes",]) == (2, 14)


def test_a_standby_controller_reports_the_counts_of_its_metadata() -> None:
    made = service(None, [partition(1, (1,), (1,)), partition(None, (), (1, 2))])
    found = values(controller_families(quorum(None), made))
    assert found["ottla_controller_known_unfenced_brokers",] == 3  # one of them is stopping
    assert found["ottla_controller_known_fenced_brokers",] == 1
    assert found["ottla_controller_known_topics",] == 1
    assert found["ottla_controller_known_partitions",] == 2
    assert found["ottla_controller_known_partitions_offline",] == 1
    assert found["ottla_controller_known_partitions_led_elsewhere",] == 1
    assert found["ottla_controller_known_topic_partitions", "t0"] == 2
    assert not any(key[0].startswith("ottla_controller_offline") for key in found)


def test_series_of_topics_and_offline_partitions_are_capped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "TOPICS_MAX", 1)
    monkeypatch.setattr(module, "PARTITIONS_MAX", 1)
    offline = partition(None, (1,), (1, 2))
    found = values(controller_families(quorum(), service(4, [offline], [offline])))
    assert found["ottla_controller_offline_replicas", "0", "t0"] == 2
    assert found["ottla_controller_offline_in_sync_replicas", "0", "t0"] == 1
    assert found["ottla_controller_partitions_offline",] == 2
    assert not any("t1" in key for key in found)


def test_survivors_report_absent_voters_and_brokers() -> None:
    found = values(controller_families(quorum(), service(4, [partition(1, (1,), (1, 9))])))
    assert [found["ottla_quorum_voter_absent", voter] for voter in "12"] == [0, 1]
    assert [found["ottla_controller_broker_absent", one] for one in "01239"] == [0, 0, 1, 0, 1]


def test_a_replica_that_a_move_is_adding_makes_no_partition_under_replicated() -> None:
    moving = partition(1, (1,), (1, 2))
    moving.adding_replicas = (2,)
    found = values(controller_families(quorum(), service(4, [moving])))
    assert found["ottla_controller_partitions_under_replicated",] == 0


def test_others_have_turns_while_many_partitions_are_counted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "PARTITIONS_PER_PAUSE", 10)
    made = service(4, [partition(1, (1,), (1,)) for _ in range(35)])
    assert list(controller_families(cast(Any, quorum()), made)).count(None) == 3
