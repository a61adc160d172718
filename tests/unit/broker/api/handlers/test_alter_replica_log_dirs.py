from __future__ import annotations

import asyncio
from typing import Any

import pytest

from broker.api.handlers import alter_replica_log_dirs
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_replica_log_dirs_request import (
    AlterReplicaLogDir,
    AlterReplicaLogDirsRequest,
    AlterReplicaLogDirTopic,
)
from ottla.protocol.messages.alter_replica_log_dirs_response import AlterReplicaLogDirsResponse
from tests.support.broker.fake_broker import FakeBroker


class Moves:
    def __init__(self, *, is_full: bool) -> None:
        self.is_full, self.is_saved = is_full, False
        self.asked: list[tuple[str, int, bool, str]] = []

    def request(self, topic: str, index: int, key: Any, path: str) -> None:
        self.asked.append((topic, index, key is not None, path))
        if key is None:
            raise ProtocolError(ErrorCode.REPLICA_NOT_AVAILABLE, "not here")

    async def save(self) -> None:
        self.is_saved = not self.is_full

    def confirm(self, key: Any, target: Any) -> bool:
        return self.is_saved


@pytest.mark.parametrize("version", [1, 2])
@pytest.mark.parametrize("is_full", [False, True])
def test_each_requested_replica_has_a_result(
    fake_broker: FakeBroker, version: int, is_full: bool
) -> None:
    found, _ = fake_broker.add_topic("t", 2)
    moves = Moves(is_full=is_full)
    fake_broker.log_moves = moves  # type: ignore[attr-defined]
    fake_broker.maybe_partition = (  # type: ignore[attr-defined]
        lambda topic, index: found if (topic, index) == ("t", 0) else None
    )
    request = AlterReplicaLogDirsRequest(
        [
            AlterReplicaLogDir("/a", [AlterReplicaLogDirTopic("t", [0])]),
            AlterReplicaLogDir("/b", [AlterReplicaLogDirTopic("t", [1, 2])]),
        ]
    )
    context = fake_broker.context(ApiKey.ALTER_REPLICA_LOG_DIRS, version)
    reply = asyncio.run(alter_replica_log_dirs.handle(fake_broker.services, context, request))
    reply = AlterReplicaLogDirsResponse.decode(reply.encode(version), version)
    told = {
        (topic.topic_name, one.partition_index): one.error_code
        for topic in reply.results
        for one in topic.partitions
    }
    assert told == {
        ("t", 0): ErrorCode.KAFKA_STORAGE_ERROR if is_full else 0,
        ("t", 1): ErrorCode.REPLICA_NOT_AVAILABLE,
        ("t", 2): ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    }
    assert moves.asked == [("t", 0, True, "/a"), ("t", 1, False, "/b"), ("t", 2, False, "/b")]
    failed = alter_replica_log_dirs.fail(request, version, ErrorCode.UNKNOWN_SERVER_ERROR, None)
    assert [one.error_code for topic in failed.results for one in topic.partitions] == [-1] * 3
    failed.encode(version)
