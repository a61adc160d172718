from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

from broker.api.handlers import remove_raft_voter
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.remove_raft_voter_request import RemoveRaftVoterRequest
from ottla.protocol.messages.remove_raft_voter_response import RemoveRaftVoterResponse
from tests.support.broker.fake_broker import CLUSTER_ID, FakeBroker


def call(
    fake_broker: FakeBroker, request: RemoveRaftVoterRequest, refusal: ProtocolError | None = None
) -> tuple[RemoveRaftVoterResponse, list[tuple[Any, ...]]]:
    asked: list[tuple[Any, ...]] = []

    async def remove(node_id: int, directory_id: bytes | None, timeout_ms: int) -> None:
        asked.append((node_id, directory_id))
        if refusal is not None:
            raise refusal

    fake_broker.services.controller.voters = SimpleNamespace(remove=remove)  # type: ignore[assignment]
    context = fake_broker.context(ApiKey.REMOVE_RAFT_VOTER, 0)
    reply = asyncio.run(remove_raft_voter.handle(fake_broker.services, context, request))
    return RemoveRaftVoterResponse.decode(reply.encode(0), 0), asked


def test_with_a_directory_or_with_any(fake_broker: FakeBroker) -> None:
    reply, asked = call(fake_broker, RemoveRaftVoterRequest(CLUSTER_ID, 3, b"d" * 16))
    assert (reply.error_code, asked) == (0, [(3, b"d" * 16)])
    reply, asked = call(fake_broker, RemoveRaftVoterRequest(None, 3, NIL_UUID))
    assert (reply.error_code, asked) == (0, [(3, None)])


def test_refusals(fake_broker: FakeBroker) -> None:
    refusal = ProtocolError(ErrorCode.VOTER_NOT_FOUND, "node 3 is not a voter")
    reply, _ = call(fake_broker, RemoveRaftVoterRequest(None, 3, NIL_UUID), refusal)
    assert (reply.error_code, reply.error_message) == (refusal.code, refusal.message)
    reply, asked = call(fake_broker, RemoveRaftVoterRequest("other", 3, NIL_UUID))
    assert (reply.error_code, asked) == (ErrorCode.INCONSISTENT_CLUSTER_ID, [])
