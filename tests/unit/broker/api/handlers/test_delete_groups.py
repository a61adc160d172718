from __future__ import annotations

import pytest

from broker.api.handlers import delete_groups
from broker.coordinators.groups.requests import CommitRequest, OffsetToCommit
from ottla.core.errors import ErrorCode
from ottla.protocol.messages.delete_groups_request import DeleteGroupsRequest
from tests.support.coordinators.group_driver import join_request
from tests.support.coordinators.group_handlers import call, ready_cluster, versions
from tests.support.in_loop import in_loop


@pytest.mark.parametrize("version", versions(delete_groups))
def test_each_group_has_its_result(version: int) -> None:
    @in_loop
    async def test() -> None:
        async with await ready_cluster() as cluster:
            await cluster.lead()
            await cluster.groups.join(join_request(group_id="g", fresh_member_id="m"))
            offset = OffsetToCommit("t", 0, 1)
            for group_id in ("simple", ""):
                await cluster.groups.commit(CommitRequest(group_id, "", None, -1, (offset,)))
            request = DeleteGroupsRequest(groups_names=["g", "simple", "ghost", "simple", ""])
            reply = await call(cluster, delete_groups, version, request)
            assert {result.group_id: result.error_code for result in reply.results} == {
                "g": ErrorCode.NON_EMPTY_GROUP,
                "simple": 0,
                "": 0,  # what clients commit with that have no group id
                "ghost": ErrorCode.GROUP_ID_NOT_FOUND,
            }
            assert len(reply.results) == 4
            explained = {one.group_id for one in reply.results if one.error_message}
            assert explained == ({"g", "ghost"} if version >= 3 else set())
            assert [g.group_id for g in await cluster.groups.list_groups()] == ["g"]

    test()
