from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import init_producer_id
from broker.coordinators.transactions.connections import NewestProducerConnections
from broker.coordinators.transactions.requests import ProducerIdentity
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.init_producer_id_request import InitProducerIdRequest
from tests.support.broker.fake_broker import FakeBroker


def call(fake_broker: FakeBroker, version: int = 4, **fields: Any) -> tuple[int, int, int]:
    reply = init_producer_id.handle(
        fake_broker.services,
        fake_broker.context(ApiKey.INIT_PRODUCER_ID, version),
        InitProducerIdRequest(**({"transactional_id": None} | fields)),
    )
    if asyncio.iscoroutine(reply):
        reply = asyncio.run(reply)
    reply.encode(version)
    return reply.error_code, reply.producer_id, reply.producer_epoch


@pytest.mark.parametrize("version", [0, 2, 5])
def test_every_producer_gets_an_id_of_its_own(fake_broker: FakeBroker, version: int) -> None:
    fake_broker.controller.respond = lambda _: (1_000, 1_000)
    assert [call(fake_broker, version) for _ in range(3)] == [(0, 1_000 + i, 0) for i in range(3)]
    assert len(fake_broker.controller.calls) == 1


def test_an_idempotent_producer_with_a_former_id_gets_a_new_one(fake_broker: FakeBroker) -> None:
    fake_broker.controller.respond = lambda _: (1_000, 1_000)
    assert call(fake_broker, producer_id=5, producer_epoch=3) == (0, 1_000, 0)


@pytest.mark.parametrize(("version", "fenced"), [(3, 47), (4, 90)])
def test_a_transactional_producer_is_the_coordinators_business(
    fake_broker: FakeBroker, version: int, fenced: int
) -> None:
    asked: list[tuple[object, ...]] = []

    async def init(*arguments: object) -> ProducerIdentity:
        asked.append(arguments)
        if len(asked) == 2:
            raise ProtocolError(ErrorCode.PRODUCER_FENCED)
        return ProducerIdentity(7, 3)

    transactions = SimpleNamespace(init_producer_id=init, connections=NewestProducerConnections())
    fake_broker.services.transactions = cast(Any, transactions)
    fields = {"transactional_id": "tx", "transaction_timeout_ms": 9}
    assert call(fake_broker, version, **fields, producer_id=7, producer_epoch=2) == (0, 7, 3)
    assert call(fake_broker, version, **fields) == (fenced, -1, -1)
    assert asked == [("tx", 9, ProducerIdentity(7, 2)), ("tx", 9, None)]
    assert fake_broker.controller.calls == []


def test_a_controller_that_cannot_be_asked_is_a_reason_to_try_again(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.controller.error = ProtocolError(ErrorCode.NOT_CONTROLLER)
    assert call(fake_broker) == (ErrorCode.COORDINATOR_LOAD_IN_PROGRESS, -1, -1)


@pytest.mark.parametrize("transactional_id", [None, "tx"])
@pytest.mark.parametrize("half", [{"producer_id": 7}, {"producer_epoch": 2}])
def test_an_id_without_an_epoch_names_no_producer(
    fake_broker: FakeBroker, transactional_id: str | None, half: dict[str, int]
) -> None:
    reply = call(fake_broker, transactional_id=transactional_id, transaction_timeout_ms=9, **half)
    assert reply == (ErrorCode.INVALID_REQUEST, -1, -1)
    assert fake_broker.controller.calls == []
