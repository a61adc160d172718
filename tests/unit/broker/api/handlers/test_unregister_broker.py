from __future__ import annotations

import asyncio
from types import SimpleNamespace

import pytest

from broker.api.handlers import unregister_broker
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.unregister_broker_request import UnregisterBrokerRequest
from tests.support.broker.fake_broker import FakeBroker


@pytest.mark.parametrize(
    ("error", "code", "message"),
    [
        (None, 0, None),
        (ProtocolError(ErrorCode.INVALID_REQUEST, "it is alive"), 42, "it is alive"),
    ],
)
def test_the_controllers_response(
    fake_broker: FakeBroker, error: ProtocolError | None, code: int, message: str | None
) -> None:
    asked: list[int] = []

    async def unregister(broker_id: int, timeout_ms: int) -> None:
        asked.append(broker_id)
        if error is not None:
            raise error

    admin = SimpleNamespace(unregister_broker=unregister)
    fake_broker.services.controller = SimpleNamespace(partitions=admin)  # type: ignore[assignment]
    context = fake_broker.context(ApiKey.UNREGISTER_BROKER, 0)
    reply = asyncio.run(
        unregister_broker.handle(fake_broker.services, context, UnregisterBrokerRequest(3))
    )
    assert (reply.error_code, reply.error_message) == (code, message)
    assert asked == [3]
