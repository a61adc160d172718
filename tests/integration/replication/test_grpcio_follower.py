"""The leader's own HTTP/2 code speaks real gRPC, and proto/replication.proto describes it."""

import asyncio
import random
from dataclasses import replace

from broker.replication.settings import ReplicationSettings
from tests.support.broker.grpcio_follower import GrpcioFollower
from tests.support.broker.replication_harness import (
    CLUSTER_ID,
    TOPIC_ID,
    cluster_of,
    content,
    produce,
)
from tests.support.waiting import async_wait_until

PATIENT = ReplicationSettings(0, CLUSTER_ID, replica_lag_ms_max=600_000, lease_ms=300_000)


def test_a_follower_of_grpcio_catches_up_joins_the_isr_and_commits_records(tmp_path):
    noise = random.Random(1).randbytes

    async def story():
        async with (
            cluster_of(tmp_path, 1, settings=PATIENT) as cluster,
            asyncio.TaskGroup() as tasks,
        ):
            cluster.publish(replace(cluster.state.brokers[1], broker_id=2, broker_epoch=7))
            await cluster.create_topic((1, 2))
            cluster.change(
                replace(cluster.state.partition(TOPIC_ID, 0), isr=(1,), partition_epoch=1)
            )
            leader, address = cluster.nodes[1].partition, f"127.0.0.1:{cluster.nodes[1].port}"
            for size in (1, 20_000, 900_000) * 4:  # beyond an HTTP/2 frame, its window, the credit
                await produce(leader, noise(size), b"second")

            follower = GrpcioFollower(CLUSTER_ID, TOPIC_ID, node_id=2, broker_epoch=7)
            following = tasks.create_task(follower.follow(1, address))
            await async_wait_until(lambda: cluster.isr == (1, 2))
            await produce(leader, b"in sync")
            assert follower.log == content(leader)

            following.cancel()
            await asyncio.wait([following])
            await produce(leader, b"while it is away", acks=1)
            assert (leader.high_watermark, leader.log_end_offset) == (25, 26)

            following = tasks.create_task(follower.follow(1, address))
            await async_wait_until(lambda: follower.high_watermark == 26)
            assert follower.log == content(leader)
            following.cancel()

    asyncio.run(story())
