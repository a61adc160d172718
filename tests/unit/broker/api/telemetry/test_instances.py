from __future__ import annotations

import pytest

from broker.api.telemetry import instances
from broker.api.telemetry.instances import ClientInstance, ClientInstances
from broker.api.telemetry.subscriptions import Subscriptions
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import Uuid

INTERVAL = 1_000
APP = {"client_id": "app"}


def uuid(number: int) -> Uuid:
    return number.to_bytes(16, "big")


class Fixture:
    def __init__(self) -> None:
        self.forgotten: list[Uuid] = []
        self.instances = ClientInstances(self.forgotten.append)
        self.subscribe(metrics="*", interval=INTERVAL)

    def subscribe(self, *, metrics: str, interval: int) -> None:
        values = {"metrics": metrics, "interval.ms": str(interval)}
        self.instances.set_subscriptions(Subscriptions({"s": values}))

    def find(self, number: int = 5, now_ms: int = 0) -> ClientInstance:
        return self.instances.find(uuid(number), APP, now_ms)

    def get(self, now_ms: int) -> ErrorCode:
        return outcome(lambda: self.find(now_ms=now_ms).check_subscription_request_rate(now_ms))

    def push(self, now_ms: int, *, terminating: bool = False) -> ErrorCode:
        instance = self.find(now_ms=now_ms)
        return outcome(lambda: instance.check_push(now_ms, terminating=terminating))


def outcome(call: object) -> ErrorCode:
    assert callable(call)
    try:
        call()
    except ProtocolError as error:
        return error.code
    return ErrorCode.NONE


THROTTLED, NONE = ErrorCode.THROTTLING_QUOTA_EXCEEDED, ErrorCode.NONE


def test_one_get_and_one_push_an_interval() -> None:
    fixture = Fixture()
    assert fixture.get(0) is NONE
    assert fixture.get(INTERVAL - 1) is THROTTLED
    assert fixture.push(INTERVAL // 2) is NONE  # the client's jitter: after a get at any time
    assert fixture.push(INTERVAL // 2 + INTERVAL - 1) is THROTTLED
    assert fixture.get(INTERVAL // 2 + INTERVAL - 1) is THROTTLED
    assert fixture.push(INTERVAL // 2 + INTERVAL) is NONE
    assert fixture.get(INTERVAL // 2 + 2 * INTERVAL) is NONE


def test_a_client_that_comes_from_another_broker_may_push_at_once() -> None:
    fixture = Fixture()
    assert fixture.push(0) is NONE
    assert fixture.push(1) is THROTTLED


def test_the_last_push_may_come_early_and_is_the_last() -> None:
    fixture = Fixture()
    assert fixture.push(0) is NONE
    assert fixture.push(1, terminating=True) is NONE
    assert fixture.push(5 * INTERVAL) is ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize(
    ("error", "allowed"),
    [
        (ErrorCode.UNKNOWN_SUBSCRIPTION_ID, True),
        (ErrorCode.UNSUPPORTED_COMPRESSION_TYPE, True),
        (ErrorCode.TELEMETRY_TOO_LARGE, False),
    ],
)
def test_who_was_told_to_ask_again_may(error: ErrorCode, allowed: bool) -> None:
    fixture = Fixture()
    assert fixture.get(0) is NONE
    assert fixture.push(10) is NONE
    fixture.find(now_ms=10).last_error = error
    assert fixture.get(20) is (NONE if allowed else THROTTLED)
    assert fixture.get(21) is THROTTLED  # once
    assert fixture.push(22) is (NONE if allowed else THROTTLED)


def test_other_subscriptions_are_told_at_once() -> None:
    fixture = Fixture()
    before = fixture.find().subscription_id
    assert fixture.get(0) is NONE
    fixture.subscribe(metrics="org.", interval=INTERVAL)
    assert fixture.get(1) is NONE
    assert fixture.find().subscription_id != before
    assert fixture.forgotten == [uuid(5)]  # what it sent may not be wanted any more


def test_the_same_subscriptions_keep_what_was_sent() -> None:
    fixture = Fixture()
    assert fixture.get(0) is NONE
    fixture.subscribe(metrics="*", interval=INTERVAL)
    assert fixture.get(1) is NONE
    assert fixture.forgotten == []


def test_silent_instances_are_forgotten() -> None:
    fixture = Fixture()
    fixture.find(1, 0)
    fixture.find(2, 40_000)
    assert fixture.instances.maybe_remove_expired(60_000)
    assert fixture.forgotten == []
    assert not fixture.instances.maybe_remove_expired(60_001)  # looked at a moment ago
    assert fixture.instances.maybe_remove_expired(70_001)
    assert fixture.forgotten == [uuid(1)]
    fixture.subscribe(metrics="*", interval=100_000)
    fixture.find(2, 80_000)
    assert fixture.instances.maybe_remove_expired(380_000)
    assert len(fixture.instances) == 1
    assert fixture.instances.maybe_remove_expired(390_001)
    assert len(fixture.instances) == 0


def test_of_too_many_the_one_silent_longest_goes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(instances, "INSTANCES_MAX", 2)
    fixture = Fixture()
    fixture.find(1, 0)
    fixture.find(2, 1)
    fixture.find(1, 2)
    fixture.find(3, 3)
    assert fixture.forgotten == [uuid(2)]
    assert len(fixture.instances) == 2
