"""Pipelined requests get responses that they could also get one at a time (SAFETY.md, rule 55).

One connection sends random requests to a real partition and a real group coordinator. Meanwhile
another client appends, the disk and the replication of commits lag, and time passes.
"""

import asyncio
import random

import pytest

from broker.api.network import order
from ottla.protocol.api import ApiKey
from ottla.protocol.messages import offset_commit_request as commits
from ottla.protocol.messages import offset_fetch_request as lookups
from tests.support.broker.fetching import on_still_time, settle
from tests.support.broker.partitions import fill
from tests.support.broker.pipelining import Client, end_offset, fetch, produce
from tests.support.coordinators.group_cluster import GroupCluster, index_of
from tests.support.examples import examples
from tests.support.storage.disk import hold_writes, write

STEPS = 40


def commit(offset):
    partition = commits.OffsetCommitRequestPartition(0, offset)
    topic = commits.OffsetCommitRequestTopic("t", partitions=[partition])
    return ApiKey.OFFSET_COMMIT, 8, commits.OffsetCommitRequest("g", topics=[topic])


def committed_offset():
    topic = lookups.OffsetFetchRequestTopic("t", [0])
    return ApiKey.OFFSET_FETCH, 7, lookups.OffsetFetchRequest("g", [topic])


def random_request(rng, high_watermark):
    return rng.choice(
        [
            produce(),
            fetch(high_watermark, version=rng.choice((4, 12)), min_bytes=rng.choice((1, 150))),
            end_offset(),
            commit(rng.randrange(1000)),
            committed_offset(),
        ]
    )


async def history_of(seed):
    rng, client = random.Random(seed), Client()
    log = hold_writes(client.partition.usable_log)
    async with GroupCluster() as groups:
        groups.create_offsets_topic()
        groups.create_topic("t", client.partition.topic_id)
        await groups.lead()
        client.broker.services.groups = groups.groups
        offsets = groups.partitions[index_of("g")]
        offsets.commits_at_once = False
        for _ in range(STEPS):
            match rng.randrange(8):
                case 0:
                    fill(client.partition, b"of another client")
                case 1:
                    write(log)
                case 2:
                    offsets.commit()
                case 3:
                    await client.broker.pass_time(rng.choice((100, 600)))
                case _:
                    client.send(random_request(rng, client.partition.high_watermark))
            for _ in range(rng.randrange(3)):
                await asyncio.sleep(0)
        for _ in client.sent:
            await settle()
            write(log)
            offsets.commit()
            await client.broker.pass_time()
    assert client.transport.is_reading_
    return [*zip(client.sent, client.responses(), strict=True)]


def check_serial(history):
    """Each response reflects all earlier requests, and no later one."""
    end, committed = 0, -1
    for (key, _, request), response in history:
        if key is ApiKey.PRODUCE:
            result = response.responses[0].partition_responses[0]
            assert result.base_offset >= end, "out of order"
            end = result.base_offset + 1
        elif key is ApiKey.FETCH:
            result = response.responses[0].partitions[0]
            assert result.high_watermark >= end, "out of order"
            end = result.high_watermark
        elif key is ApiKey.LIST_OFFSETS:
            result = response.topics[0].partitions[0]
            assert result.offset >= end, "out of order"
            end = result.offset
        elif key is ApiKey.OFFSET_COMMIT:
            result = response.topics[0].partitions[0]
            committed = request.topics[0].partitions[0].committed_offset
        else:
            result = response.topics[0].partitions[0]
            assert result.committed_offset == committed, "out of order"
        assert result.error_code == 0


async def check_seeds(count):
    for seed in range(count):
        try:
            check_serial(await history_of(seed))
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise


@on_still_time
async def test_pipelined_requests_get_the_responses_of_serial_ones():
    await check_seeds(examples(300))


@pytest.mark.parametrize(
    "pair",
    [
        (ApiKey.FETCH, ApiKey.LIST_OFFSETS),
        (ApiKey.FETCH, ApiKey.PRODUCE),
        (ApiKey.PRODUCE, ApiKey.LIST_OFFSETS),
    ],
    ids=lambda pair: f"{pair[0].name}-{pair[1].name}",
)
@on_still_time
async def test_a_planted_overlap_is_found(pair, monkeypatch):
    monkeypatch.setattr(order, "OVERLAPS", order.OVERLAPS | {pair})
    with pytest.raises(AssertionError, match="out of order"):
        await check_seeds(300)
