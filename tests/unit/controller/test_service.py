from __future__ import annotations

import asyncio
from dataclasses import replace

from controller.active import active_controller
from controller.generated import control_pb2 as pb
from controller.generated import metadata_pb2
from ottla.core.errors import ErrorCode
from tests.support.controller.service_harness import (
    new_topic,
    run,
    running_service,
)
from tests.support.in_loop import turns
from tests.support.waiting import async_wait_until


def test_defaults_ids_and_seeds_are_put_into_the_command() -> None:
    async def test() -> None:
        async with running_service() as harness:
            await harness.live_broker(5)
            answer = await harness.execute(create_topics=new_topic("t"))
            (topic,) = answer.result.topics
            assert (topic.error_code, topic.partition_count, topic.replication_factor) == (0, 3, 1)
            assert len(topic.topic_id) == 16
            command = metadata_pb2.Command.FromString(harness.quorum.commands[-1][2])
            assert command.create_topics.placement_seed
            assert command.controller_epoch == 1
            answer = await harness.execute(
                create_partitions=metadata_pb2.CreatePartitions(
                    topics=[metadata_pb2.NewPartitions(name="t", count=4)]
                )
            )
            assert answer.result.topics[0].error_code == 0
            command = metadata_pb2.Command.FromString(harness.quorum.commands[-1][2])
            assert command.create_partitions.placement_seed

    run(test())


def test_an_answer_waits_for_the_brokers_that_live() -> None:
    async def test() -> None:
        async with running_service() as harness:
            context = await harness.live_broker(5)
            fenced = harness.open()
            fenced.up.put_nowait(harness.hello(6, await harness.register(6)))
            asked = asyncio.ensure_future(harness.execute(wait=True, create_topics=new_topic("t")))
            while True:
                change = await context.down.get()
                if any(record.HasField("topic") for record in change.records):
                    break
            await asyncio.sleep(0.01)
            assert not asked.done()
            epoch = harness.service.image.state.brokers[5].broker_epoch
            context.up.put_nowait(harness.hello(5, epoch, applied_offset=change.offset))
            answer = await asked
            assert answer.offset == change.offset
            # A broker that does not answer holds nobody up for long.
            harness.service._settings = replace(harness.service._settings, broker_apply_wait_ms=1)
            late = await harness.execute(wait=True, create_topics=new_topic("u"))
            assert late.error_code == 0
            assert late.offset > answer.offset

    run(test())


def test_what_became_of_a_lost_proposal_is_not_known() -> None:
    async def test() -> None:
        async with running_service() as harness:
            harness.quorum.lose_answers = 1
            answer = await harness.execute(create_topics=new_topic("t"))
            assert answer.error_code == ErrorCode.REQUEST_TIMED_OUT
            assert answer.outcome_unknown

    run(test())


def test_only_the_active_controller_serves() -> None:
    async def test() -> None:
        async with running_service() as harness:
            located = await harness.service.Locate(pb.LocateRequest(), None)
            assert (located.active, located.controller_epoch, located.leader_id) == (True, 1, 1)
            epoch = await harness.register(5)
            harness.quorum.elect(2)
            located = await harness.service.Locate(pb.LocateRequest(), None)
            assert (located.active, located.leader_id) == (False, 2)
            answer = await harness.execute(create_topics=new_topic("t"))
            assert (answer.error_code, answer.leader_id) == (ErrorCode.NOT_CONTROLLER, 2)
            context = harness.open()
            context.up.put_nowait(harness.hello(5, epoch))
            refusal = await context.down.get()
            assert (refusal.error_code, refusal.leader_id) == (ErrorCode.NOT_CONTROLLER, 2)

    run(test())


def test_a_controller_that_was_overtaken_does_not_serve_who_knows_it() -> None:
    async def test() -> None:
        async with running_service() as harness:
            answer = await harness.execute(controller_epoch=2, create_topics=new_topic("t"))
            assert answer.error_code == ErrorCode.NOT_CONTROLLER
            context = harness.open()
            context.up.put_nowait(harness.hello(5, await harness.register(5), controller_epoch=2))
            refusal = await context.down.get()
            assert refusal.error_code == ErrorCode.NOT_CONTROLLER

    run(test())


def test_sessions_of_strangers_are_refused() -> None:
    async def test() -> None:
        async with running_service() as harness:
            epoch = await harness.register(5)
            for hello, code in (
                (harness.hello(5, epoch - 1), ErrorCode.STALE_BROKER_EPOCH),
                (harness.hello(6, epoch), ErrorCode.STALE_BROKER_EPOCH),
                (pb.SessionRequest(cluster_id="b"), ErrorCode.INCONSISTENT_CLUSTER_ID),
            ):
                context = harness.open()
                context.up.put_nowait(hello)
                refusal = await context.down.get()
                assert refusal.error_code == code
                assert refusal.message
            empty = harness.open()
            empty.up.put_nowait(None)
            await harness.sessions[-1]

    run(test())


def test_the_end_of_a_stream_has_the_broker_dialed(monkeypatch) -> None:
    monkeypatch.setattr(active_controller, "REDIAL_PAUSES_MS", (0,))

    async def test() -> None:
        async with running_service() as harness:
            context = await harness.live_broker(5)
            context.up.put_nowait(None)
            await harness.sessions[0]
            await async_wait_until(lambda: harness.dialed)
            await turns()
            assert harness.dialed == 1
            assert harness.service.sessions.get(5) is None
            again = await harness.live_broker(6)
            del again
            harness.sessions[1].cancel()
            await asyncio.gather(harness.sessions[1], return_exceptions=True)
            assert harness.service.sessions.get(6) is None

    run(test())


def test_a_command_above_a_bound_is_not_proposed() -> None:
    async def test() -> None:
        async with running_service() as harness:
            await harness.live_broker(5)
            await harness.execute(create_topics=new_topic("t"))
            before = len(harness.quorum.commands)
            answer = await harness.execute(
                alter_configs=metadata_pb2.AlterConfigs(
                    resource_type="topic",
                    resource_name="t",
                    changes=[metadata_pb2.ConfigChange(key="retention.ms", value="1" * 40_000)],
                )
            )
            assert answer.error_code == ErrorCode.INVALID_CONFIG
            assert "has 40000 characters; at most 32767" in answer.message
            assert len(harness.quorum.commands) == before

    run(test())
