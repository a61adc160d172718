"""The leader of the schemas topic confirms its role, since its caller may know no successor yet."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from broker.generated.gateway_pb2 import SchemasRequest, SchemasResponse
from broker.schemas.store import SchemaStore
from ottla.core.errors import ErrorCode, ProtocolError

END = SchemasResponse(next_offset=7)


def end_from_leader_in_doubt(verdict):
    topic = SimpleNamespace(topic_id=b"id", partitions=["the only one"])
    state = SimpleNamespace(topic_named=lambda name: topic)
    store = SchemaStore(
        topic="_schemas",
        ignored_groups=(),
        node_id=1,
        metadata=SimpleNamespace(state=state, wait_offset=AsyncMock()),
        replicas=Mock(),
        groups=None,
        controller=None,
        clock=None,
        call=None,
        confirmation=SimpleNamespace(
            is_confirmed=lambda: False, wait=AsyncMock(return_value=verdict)
        ),
    )
    store._leader = SimpleNamespace(serve=AsyncMock(return_value=END))
    return asyncio.run(store.serve(SchemasRequest(topic="_schemas", only_end=True)))


def verdict_that(covers):
    return SimpleNamespace(covers=lambda state, partition, is_read: covers)


def test_a_leader_reports_its_end_if_a_controller_or_the_other_replicas_confirm_it():
    assert end_from_leader_in_doubt(None) == END
    assert end_from_leader_in_doubt(verdict_that(covers=True)) == END


def test_a_leader_that_may_have_a_successor_returns_a_retriable_error():
    with pytest.raises(ProtocolError) as raised:
        end_from_leader_in_doubt(verdict_that(covers=False))
    assert raised.value.code is ErrorCode.NOT_LEADER_OR_FOLLOWER
