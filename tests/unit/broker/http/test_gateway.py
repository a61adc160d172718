"""What the gateway refuses because another broker knows less than this one."""

import asyncio
from types import SimpleNamespace

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.generated.gateway_pb2 import Forward
from broker.http.gateway.forwarding import ForwardedRequestHandler
from controller.metadata.state import Account
from ottla.core.errors import ProtocolError


def test_a_user_who_is_cut_off_gets_no_response_and_starts_no_request():
    cache, dispatched = MetadataCache(), []

    async def wait_for_records():
        cache.apply([Account("User:a", is_blocked=True, cut_off_timestamp_ms=1)], 1, 1)
        return "records"

    def dispatch(*_):
        dispatched.append(True)
        route, reply = (
            SimpleNamespace(api_entry=SimpleNamespace(needs_controller=False)),
            wait_for_records(),
        )
        return SimpleNamespace(route=route, has_response=False, reply=reply, throttle_ms=0)

    dispatcher = SimpleNamespace(dispatch=dispatch, encode=lambda *_: None)
    server = SimpleNamespace(is_serving=True, dispatcher=dispatcher, start_task=asyncio.create_task)
    for _ in range(2):
        with pytest.raises(ProtocolError, match="cut off"):
            asyncio.run(ForwardedRequestHandler(server, cache).serve(Forward(principal="User:a")))
    assert len(dispatched) == 1
