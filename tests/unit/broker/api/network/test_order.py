"""Which requests of a connection wait for each other. See also property/test_pipelining.py."""

import pytest

from broker.api.network.buffer_pool import POOLED_BUFFER_BYTES
from broker.api.network.order import OVERLAPS
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.join_group_request import JoinGroupRequest, JoinGroupRequestProtocol
from ottla.protocol.messages.leave_group_request import LeaveGroupRequest
from tests.support.broker.fetching import on_still_time, settle
from tests.support.broker.partitions import fill
from tests.support.broker.pipelining import Client, end_offset, fetch, produce
from tests.support.coordinators.group_handlers import ready_cluster
from tests.support.storage.disk import hold_writes, write


def test_the_overlaps_are_transitive():
    chains = {(first, last) for first, one in OVERLAPS for other, last in OVERLAPS if one == other}
    assert chains <= OVERLAPS


@pytest.mark.parametrize("earlier_fetches", [0, 2])
@pytest.mark.parametrize("version", [2, 4, 12])
@on_still_time
async def test_an_end_offset_behind_a_waiting_fetch_is_neither_late_nor_stale(
    version, earlier_fetches
):
    client = Client()
    for _ in range(earlier_fetches):  # the next one needs no handler
        client.send(fetch(0, version=version))
        await client.broker.pass_time()
    client.send(fetch(0, version=version, min_bytes=10_000), end_offset())
    fill(client.partition, b"new")
    await settle()
    fetched, listed = client.responses()[earlier_fetches:]
    assert fetched.responses[0].partitions[0].high_watermark == 1
    assert listed.topics[0].partitions[0].offset == 1
    assert client.connection.session.expire_fetch is None


@on_still_time
async def test_a_fetch_does_not_end_the_wait_of_another():
    client = Client()
    client.send(fetch(0), fetch(0))
    await settle()
    for count in range(3):
        assert len(client.responses()) == count
        await client.broker.pass_time()


@on_still_time
async def test_pipelined_batches_are_appended_before_the_first_is_acknowledged():
    client = Client()
    log = hold_writes(client.partition.usable_log)
    client.send(produce(), produce(), end_offset(), produce())
    await settle()
    assert (log.log_end_offset, client.responses()) == (2, [])
    write(log)
    await settle()
    assert (log.log_end_offset, client.responses()[2].topics[0].partitions[0].offset) == (3, 2)


@pytest.mark.parametrize("is_lost", [False, True])
@on_still_time
async def test_a_large_request_that_was_held_back_returns_its_memory(is_lost):
    client = Client()
    client.send(fetch(0), produce(bytes(POOLED_BUFFER_BYTES)))
    assert client.host.account.bytes > POOLED_BUFFER_BYTES
    if is_lost:
        client.connection.connection_lost(None)
    await settle()
    assert client.partition.log_end_offset == (0 if is_lost else 1)
    assert (client.host.account.requests, client.host.account.bytes) == (0, 0)


@on_still_time
async def test_a_member_can_leave_while_its_join_waits_for_another_member():
    async def join(member_id):
        protocols = [JoinGroupRequestProtocol("range", b"")]
        request = JoinGroupRequest(
            "g", 30_000, 60_000, member_id, protocol_type="test", protocols=protocols
        )
        client.send((ApiKey.JOIN_GROUP, 5, request))
        await settle()
        return client.responses()[-1].member_id

    client = Client()
    async with await ready_cluster() as groups:
        await groups.lead()
        client.broker.services.groups = groups.groups
        await join(await join(""))
        second = await join("")
        await join(second)
        assert len(client.responses()) == 3
        client.send((ApiKey.LEAVE_GROUP, 2, LeaveGroupRequest("g", second)))
        await settle()
        codes = [response.error_code for response in client.responses()[3:]]
        assert codes == [ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.NONE]
