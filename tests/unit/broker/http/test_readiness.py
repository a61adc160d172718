from __future__ import annotations

from dataclasses import dataclass, field

from broker.http.readiness import (
    REPLICAS_IN_REASONS_MAX,
    ProblemLog,
    Readiness,
    ReadOnlyEvent,
    broker_not_ready_reasons,
    controller_not_ready_reasons,
)
from controller.metadata.state import (
    ClusterState,
    PartitionMetadata,
    PartitionsChanged,
    TopicCreated,
)
from ottla.core.health.problems import Problem, ProblemKind

TOPIC_ID = bytes(15) + b"\x01"


@dataclass
class IsSet:
    value: bool = True

    def is_set(self) -> bool:
        return self.value


@dataclass
class Broker:
    registered: ReadOnlyEvent = field(default_factory=IsSet)
    unfenced: ReadOnlyEvent = field(default_factory=IsSet)
    caught_up: bool = True


@dataclass
class Quorum:
    leader_id: int | None = 1
    is_voter: bool = True
    has_caught_up: bool = True


def state(*isrs: tuple[int, ...]) -> ClusterState:
    made = ClusterState()
    made.replay(TopicCreated("orders", TOPIC_ID, internal=False))
    made.replay(
        PartitionsChanged(
            TOPIC_ID,
            tuple(
                PartitionMetadata(TOPIC_ID, index, (1, 2), isr, isr[0], 1, 1)
                for index, isr in enumerate(isrs)
            ),
        )
    )
    return made


def test_a_broker_in_every_isr_is_ready() -> None:
    assert list(broker_not_ready_reasons(Broker(), state((1, 2), (2, 1)), 1)) == []


def test_replicas_of_others_do_not_count() -> None:
    assert list(broker_not_ready_reasons(Broker(), state((1,)), 3)) == []
    assert list(broker_not_ready_reasons(Broker(), state((1,)), 1)) == []


def test_a_replica_out_of_its_isr_is_named() -> None:
    reasons = list(broker_not_ready_reasons(Broker(), state((1, 2), (1,)), 2))
    assert reasons == ["the replica of orders-1 is not in its ISR"]


def test_the_receiver_of_a_move_is_ready() -> None:
    made = state((1, 2))
    moving = PartitionMetadata(TOPIC_ID, 0, (1, 2, 3), (1,), 1, 1, 2, adding_replicas=(3,))
    made.replay(PartitionsChanged(TOPIC_ID, (moving,)))
    assert list(broker_not_ready_reasons(Broker(), made, 3)) == []
    assert list(broker_not_ready_reasons(Broker(), made, 2)) == [
        "the replica of orders-0 is not in its ISR"
    ]


def test_of_many_replicas_the_first_are_named() -> None:
    reasons = list(
        broker_not_ready_reasons(Broker(), state(*[(1,)] * (REPLICAS_IN_REASONS_MAX + 5)), 2)
    )
    assert len(reasons) == REPLICAS_IN_REASONS_MAX + 1
    assert reasons[-1] == "5 more replicas are not in their ISR"


def test_a_broker_must_be_a_member_that_hears_the_controller() -> None:
    nothing = state()
    assert list(broker_not_ready_reasons(Broker(registered=IsSet(False)), nothing, 1)) == [
        "the broker is not registered with a controller"
    ]
    assert list(broker_not_ready_reasons(Broker(unfenced=IsSet(False)), nothing, 1)) == [
        "the broker is fenced"
    ]
    assert list(broker_not_ready_reasons(Broker(caught_up=False), nothing, 1)) == [
        "no controller keeps the metadata up to date"
    ]


def test_a_controller_needs_a_leader_and_what_it_has_committed() -> None:
    assert list(controller_not_ready_reasons(Quorum())) == []
    assert list(controller_not_ready_reasons(Quorum(leader_id=None))) == [
        "the quorum has no leader"
    ]
    assert "has not applied" in next(controller_not_ready_reasons(Quorum(has_caught_up=False)))
    assert "not a voter" in next(controller_not_ready_reasons(Quorum(is_voter=False)))


def test_a_node_that_starts_or_stops_is_not_ready_whatever_the_rest_says() -> None:
    readiness = Readiness()
    assert readiness.reasons() == ["the node is starting"]
    readiness.stage = None
    readiness.add(lambda: controller_not_ready_reasons(Quorum()))
    assert readiness.reasons() == []
    readiness.add(lambda: controller_not_ready_reasons(Quorum(leader_id=None)))
    assert readiness.reasons() == ["the quorum has no leader"]


def test_a_second_problem_of_a_kind_is_logged_at_once(caplog) -> None:
    log = ProblemLog()
    first, second = (Problem(ProblemKind.OUT_OF_DESCRIPTORS, cause, "") for cause in ("one", "two"))
    log.update([first], 0)
    log.update([second, first], 1)
    log.update([second, first], 2)
    assert caplog.text.count("two") == 1
