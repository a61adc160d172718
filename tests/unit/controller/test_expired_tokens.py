from __future__ import annotations

import asyncio

from controller.generated import metadata_pb2 as pb
from tests.support.controller.service_harness import Harness, run, running_service


async def create(harness: Harness, token_id: str, lifetime_ms: int) -> pb.DelegationTokenRecord:
    command = pb.CreateDelegationToken(
        token_id=token_id, owner="User:a", requester="User:a", lifetime_ms=lifetime_ms
    )
    answer = await harness.execute(create_delegation_token=command)
    assert answer.error_code == 0, answer.message
    return answer.result.delegation_token


def test_the_active_controller_removes_expired_tokens_even_if_a_proposal_is_lost() -> None:
    async def test() -> None:
        async with running_service(token_check_ms=1) as harness:
            image = harness.service.image
            short = await create(harness, "short", 1_000)
            assert short.issue_timestamp_ms == harness.clock.timestamp_ms()
            assert short.expiry_timestamp_ms == harness.clock.timestamp_ms() + 1_000
            await create(harness, "long", 2_000)
            harness.quorum.lose_before = 1
            harness.clock.advance(1_001)
            while "short" in image.state.delegation_tokens:
                await image.changed.wait()
            assert list(image.state.delegation_tokens) == ["long"]
            assert harness.quorum.lose_before == 0

    run(test())


def test_other_controllers_remove_nothing() -> None:
    async def test() -> None:
        async with running_service(token_check_ms=1) as harness:
            await create(harness, "t", 1_000)
            harness.quorum.elect(2)
            proposed = len(harness.quorum.commands)
            harness.clock.advance(1_001)
            for _ in range(10):
                await asyncio.sleep(0.001)
            assert len(harness.quorum.commands) == proposed
            harness.quorum.elect(1)
            while harness.service.image.state.delegation_tokens:
                await harness.service.image.changed.wait()

    run(test())
