from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from broker.api.handlers import add_raft_voter
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.add_raft_voter_request import AddRaftVoterRequest, Listener
from ottla.protocol.messages.add_raft_voter_response import AddRaftVoterResponse
from tests.support.broker.fake_broker import CLUSTER_ID, FakeBroker

DIRECTORY = b"d" * 16


def call(
    fake_broker: FakeBroker,
    *listeners: Listener,
    refusal: ProtocolError | None = None,
    cluster_id: str | None = CLUSTER_ID,
) -> tuple[AddRaftVoterResponse, list[tuple[Any, ...]]]:
    asked: list[tuple[Any, ...]] = []

    async def add(*arguments: Any) -> None:
        asked.append(arguments)
        if refusal is not None:
            raise refusal

    fake_broker.services.controller.voters = SimpleNamespace(add=add)  # type: ignore[assignment]
    request = AddRaftVoterRequest(cluster_id, 50, 4, DIRECTORY, list(listeners))
    context = fake_broker.context(ApiKey.ADD_RAFT_VOTER, 1)
    reply = asyncio.run(add_raft_voter.handle(fake_broker.services, context, request))
    return AddRaftVoterResponse.decode(reply.encode(1), 1), asked


@pytest.mark.parametrize("cluster_id", [None, CLUSTER_ID])
def test_listeners_are_known_by_name(fake_broker: FakeBroker, cluster_id: str | None) -> None:
    reply, asked = call(
        fake_broker, Listener("raft", "h", 5), Listener("INTERNAL", "i", 6), cluster_id=cluster_id
    )
    assert reply.error_code == 0
    assert asked == [(4, DIRECTORY, ("h", 5), ("i", 6), 50)]
    _, asked = call(fake_broker, Listener("CONTROLLER", "h", 5))
    assert asked == [(4, DIRECTORY, ("h", 5), None, 50)]


def test_what_cannot_be_asked_is_refused_here(fake_broker: FakeBroker) -> None:
    other, asked = call(fake_broker, Listener("RAFT", "h", 5), cluster_id="other")
    assert (other.error_code, asked) == (ErrorCode.INCONSISTENT_CLUSTER_ID, [])
    nameless, asked = call(fake_broker, Listener("A", "h", 5), Listener("B", "h", 6))
    assert (nameless.error_code, asked) == (ErrorCode.INVALID_REQUEST, [])
    assert "RAFT" in (nameless.error_message or "")


def test_the_controllers_refusal_is_told(fake_broker: FakeBroker) -> None:
    refusal = ProtocolError(ErrorCode.DUPLICATE_VOTER, "node 4 is already a voter")
    reply, _ = call(fake_broker, Listener("RAFT", "h", 5), refusal=refusal)
    assert (reply.error_code, reply.error_message) == (refusal.code, refusal.message)
