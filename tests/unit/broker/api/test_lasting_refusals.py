"""A broker reports the requests that it has refused for more than a minute."""

from types import SimpleNamespace

import pytest

from broker.api.lasting_refusals import (
    REFUSAL_ENDS_AFTER_MS,
    PersistentErrorTracker,
    coordinator_key,
)
from ottla.core.clock import ManualClock
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey, api_spec
from storage.process.measures import ErrorCounts
from tests.support.controller.cluster_states import Cluster


class Broker:
    """Broker 1 leads `orders` and the coordinator of all transactions, and follows `other`."""

    def __init__(self):
        cluster = Cluster(2)
        for name, replicas in {"orders": (1, 2), "other": (2, 1), "states": (1,)}.items():
            cluster.topic(name, replicas)
        self.node_id, self.clock, self.confirmation = 1, ManualClock(), None
        self.metadata = SimpleNamespace(state=cluster.state)
        partition = cluster.state.topic_named("states").partitions[0]
        self.transactions = SimpleNamespace(partition_of=lambda _: partition)
        self.errors, self.refusals = ErrorCounts(), PersistentErrorTracker(self)
        self.errors.on_error = self.refusals.note

    def refuse(self, api_key, code, subject, seconds, pause_seconds=1):
        for _ in range(0, seconds, pause_seconds):
            self.clock.advance(1000 * pause_seconds)
            self.errors.note(api_key, code, subject)
        return [*self.refusals.problems()]


@pytest.mark.parametrize("by_id", [False, True])
def test_a_refusal_is_a_warning_after_a_minute_and_ends_by_itself(by_id):
    broker = Broker()
    topic = broker.metadata.state.topic_ids["orders"] if by_id else "orders"
    refusal = (ApiKey.PRODUCE, ErrorCode.NOT_ENOUGH_REPLICAS, (topic, 0))
    assert broker.refuse(*refusal, seconds=59) == []
    (problem,) = broker.refuse(*refusal, seconds=2)
    assert problem.is_warning
    assert "(orders-0), and has refused Produce requests there with NOT_ENOUGH_" in problem.cause
    broker.clock.advance(REFUSAL_ENDS_AFTER_MS + 1)
    assert [*broker.refusals.problems()] == []


@pytest.mark.parametrize(
    ("api_key", "field"),
    [
        (ApiKey.END_TXN, "transactional_id"),
        (ApiKey.ADD_PARTITIONS_TO_TXN, "v3_and_below_transactional_id"),
    ],
)
def test_a_coordinator_that_keeps_refusing_is_named_by_its_partition(api_key, field):
    key = coordinator_key(api_key, api_spec(api_key).request_type(**{field: "payments"}))
    (problem,) = Broker().refuse(api_key, ErrorCode.NOT_COORDINATOR, key, seconds=70)
    assert "(states-0)" in problem.cause


@pytest.mark.parametrize(
    ("api_key", "code", "subject", "pause_seconds"),
    [
        (ApiKey.FETCH, ErrorCode.NOT_LEADER_OR_FOLLOWER, ("other", 0), 1),
        (ApiKey.FETCH, ErrorCode.NOT_LEADER_OR_FOLLOWER, ("unknown", 0), 1),
        (ApiKey.FETCH, ErrorCode.NOT_LEADER_OR_FOLLOWER, ("orders", 0), 30),
        (ApiKey.END_TXN, ErrorCode.CONCURRENT_TRANSACTIONS, "payments", 1),
    ],
)
def test_the_errors_of_a_healthy_broker_are_no_problem(api_key, code, subject, pause_seconds):
    assert Broker().refuse(api_key, code, subject, 300, pause_seconds) == []
