from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import unregister_controller
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.unregister_controller_request import UnregisterControllerRequest
from tests.support.broker.fake_broker import FakeBroker


@pytest.mark.parametrize(
    ("node_id", "code"),
    [
        (3, ErrorCode.NONE),
        (4, ErrorCode.CONTROLLER_ID_NOT_REGISTERED),
    ],
)
def test_the_active_controller_decides(
    fake_broker: FakeBroker, node_id: int, code: ErrorCode
) -> None:
    asked = []

    async def unregister(node_id: int, timeout_ms: int) -> None:
        asked.append(node_id)
        if node_id != 3:
            raise ProtocolError(ErrorCode.CONTROLLER_ID_NOT_REGISTERED, "unknown")

    fake_broker.services.controller.voters = cast(Any, SimpleNamespace(unregister=unregister))
    context = fake_broker.context(ApiKey.UNREGISTER_CONTROLLER, 0)
    request = UnregisterControllerRequest(node_id)
    response = asyncio.run(unregister_controller.handle(fake_broker.services, context, request))
    assert (response.error_code, bool(response.error_message)) == (code, bool(code))
    assert asked == [node_id]
