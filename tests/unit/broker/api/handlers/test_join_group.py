from __future__ import annotations

from typing import Any

import pytest

from broker.api.handlers import join_group
from broker.coordinators.runtime.internal_topic import TOPIC
from controller.metadata.state import ConfigsChanged
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.join_group_request import (
    JoinGroupRequest,
    JoinGroupRequestProtocol,
)
from tests.support.coordinators.group_cluster import GroupCluster, index_of
from tests.support.coordinators.group_handlers import call, ready_cluster, versions
from tests.support.in_loop import in_loop


def request(version: int, member_id: str = "", **fields: Any) -> JoinGroupRequest:
    values: dict[str, Any] = {
        "group_id": "g",
        "session_timeout_ms": 10_000,
        "member_id": member_id,
        "protocol_type": "consumer",
        "protocols": [JoinGroupRequestProtocol("range", b"meta")],
    }
    if version >= 1:
        values["rebalance_timeout_ms"] = 60_000
    return JoinGroupRequest(**(values | fields))


def member_of(cluster: GroupCluster, member_id: str) -> Any:
    shard = cluster.groups.runtime._shards[index_of("g")]
    assert shard.machine is not None
    return shard.machine.groups["g"].members[member_id]


@pytest.mark.parametrize("version", versions(join_group))
def test_a_first_member_joins_and_leads(version: int) -> None:
    @in_loop
    async def test() -> None:
        async with await ready_cluster() as cluster:
            await cluster.lead()
            reply = await call(cluster, join_group, version, request(version))
            if version >= 4:
                assert reply.error_code == ErrorCode.MEMBER_ID_REQUIRED
                assert reply.generation_id == -1
                reply = await call(cluster, join_group, version, request(version, reply.member_id))
            assert (reply.error_code, reply.generation_id) == (0, 1)
            assert reply.leader == reply.member_id
            assert reply.member_id.startswith("client-")
            assert reply.protocol_name == "range"
            assert reply.protocol_type == ("consumer" if version >= 7 else None)
            [member] = reply.members
            assert (member.member_id, member.metadata) == (reply.member_id, b"meta")
            held = member_of(cluster, reply.member_id)
            assert held.rebalance_timeout_ms == (60_000 if version >= 1 else 10_000)
            assert (held.client_id, held.client_host) == ("client", "/127.0.0.1")

    test()


@in_loop
async def test_a_static_member_is_named_after_its_instance() -> None:
    async with await ready_cluster() as cluster:
        await cluster.lead()
        reply = await call(cluster, join_group, 5, request(5, group_instance_id="worker"))
        assert reply.error_code == 0
        assert reply.member_id.startswith("worker-")
        assert reply.members[0].group_instance_id == "worker"
        again = await call(cluster, join_group, 9, request(9, group_instance_id="worker"))
        assert again.generation_id == 2


@pytest.mark.parametrize("version", versions(join_group))
def test_failures_keep_the_members_id(version: int) -> None:
    @in_loop
    async def test() -> None:
        async with await ready_cluster() as cluster:
            reply = await call(cluster, join_group, version, request(version, "m"))
            assert reply.error_code == ErrorCode.NOT_COORDINATOR
            assert (reply.member_id, reply.generation_id) == ("m", -1)
            assert reply.protocol_name == (None if version >= 7 else "")

    test()


@in_loop
async def test_refusals_have_their_codes() -> None:
    async with await ready_cluster() as cluster:
        await cluster.lead()
        for fields, code in (
            ({"group_id": ""}, ErrorCode.INVALID_GROUP_ID),
            ({"session_timeout_ms": 1}, ErrorCode.INVALID_SESSION_TIMEOUT),
            ({"protocols": []}, ErrorCode.INCONSISTENT_GROUP_PROTOCOL),
            ({"member_id": "ghost"}, ErrorCode.UNKNOWN_MEMBER_ID),
        ):
            reply = await call(cluster, join_group, 9, request(9, **fields))
            assert reply.error_code == code


def test_the_group_id_is_checked_before_the_session_timeout() -> None:
    @in_loop
    async def test() -> None:
        async with await ready_cluster() as cluster:
            asked = request(1, group_id="", session_timeout_ms=0)
            reply = await call(cluster, join_group, 1, asked)
            assert reply.error_code == ErrorCode.INVALID_GROUP_ID

    test()


@pytest.mark.parametrize(
    ("configs", "megabytes", "code"),
    [
        ({}, 16, ErrorCode.NONE),
        ({}, 17, ErrorCode.GROUP_MAX_SIZE_REACHED),
        ({"max.message.bytes": "20000000"}, 17, ErrorCode.NONE),
        ({"max.message.bytes": "1048588"}, 2, ErrorCode.GROUP_MAX_SIZE_REACHED),
        ({"segment.bytes": "1048576"}, 2, ErrorCode.GROUP_MAX_SIZE_REACHED),
    ],
)
def test_a_group_may_be_as_large_as_a_batch_of_its_topic(
    configs: dict[str, str], megabytes: int, code: ErrorCode
) -> None:
    @in_loop
    async def test() -> None:
        async with GroupCluster() as cluster:
            cluster.create_offsets_topic()
            cluster.apply(ConfigsChanged("topic", TOPIC, configs))
            await cluster.lead()
            protocols = [JoinGroupRequestProtocol("range", bytes(megabytes * 1_000_000))]
            reply = await call(cluster, join_group, 1, request(1, protocols=protocols))
            assert reply.error_code == code

    test()
