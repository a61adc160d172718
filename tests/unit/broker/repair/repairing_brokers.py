"""Brokers with real logs and replication, whose repair calls a test can block or change."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

from broker.repair.service import RepairService
from broker.repair.status import RangeState
from controller.metadata.state import FeatureChanged
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from ottla.record.batch import iter_headers, iter_records
from tests.support.broker.replication_harness import TOPIC_ID, cluster_of, content, produce
from tests.support.storage.rot import flip
from tests.support.waiting import async_wait_until


class Brokers:
    def __init__(self, cluster):
        self.cluster = cluster
        self.absent, self.hanging = set(), set()
        self.change_response = {}
        self.released = set()
        self.repair = {
            node_id: RepairService(
                node_id, node.manager, node.metadata.cache, self, node.manager.clock, self.release
            )
            for node_id, node in cluster.nodes.items()
        }

    async def call(self, broker_id, request, on_transit=None):
        if broker_id in self.absent:
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION)
        if broker_id in self.hanging:
            await asyncio.Event().wait()
        response = await self.repair[broker_id].serve(request)
        return self.change_response.get(broker_id, bytes)(response)

    async def release(self, removals):
        self.released.update(*(one.replicas for one in removals))

    def partition(self, node_id):
        return self.cluster.nodes[node_id].partition

    def log(self, node_id):
        return self.partition(node_id).usable_log

    def content(self, node_id):
        return content(self.partition(node_id))

    def offsets(self, node_id):
        """Those of the records that are not markers."""
        data = self.content(node_id)
        batches = (one for one in iter_headers(data) if not one[1].is_control)
        return [record.offset for one in batches for record in iter_records(data, *one)]

    async def fill(self, count, leader=1):
        """Append batches of two records."""
        for number in range(count):
            await produce(self.partition(leader), b"%d" % number * 50, b"second")

    def flip(self, node_id, *offsets, field="records"):
        for offset in sorted(offsets, reverse=True):
            flip(self.log(node_id).folder, offset, field)

    async def notice(self, node_id):
        log = self.log(node_id)
        log.damage.suspect(log.log_start_offset, log.log_end_offset)
        await log.damage.settled()

    async def repaired(self, *node_ids):
        for node_id in node_ids:
            await self.notice(node_id)
        logs = [self.log(node_id) for node_id in node_ids]
        await async_wait_until(
            lambda: not any(log.damage.ranges or log.rewrites.is_running for log in logs)
        )
        for log in logs:
            await log.damage.settled()

    async def stuck(self, node_id):
        """Return the only range, once an attempt has failed."""
        await self.notice(node_id)
        ranges = self.repair[node_id].ranges
        await async_wait_until(
            lambda: [one.state is RangeState.REPAIRING for one in ranges()] == [False]
        )
        return ranges()[0]

    def change(self, **fields):
        now = self.cluster.state.partition(TOPIC_ID, 0)
        self.cluster.change(replace(now, partition_epoch=now.partition_epoch + 1, **fields))


@asynccontextmanager
async def brokers_of(path, replicas=(1, 2, 3), *, batches=10, configs=None):
    async with cluster_of(path) as cluster, asyncio.TaskGroup() as group:
        cluster.publish(FeatureChanged("metadata.version", Level.SERVING_MIN))
        brokers = Brokers(cluster)
        tasks = [group.create_task(service.run()) for service in brokers.repair.values()]
        await cluster.create_topic(replicas, configs=configs)
        await async_wait_until(
            lambda: all(cluster.nodes[one].manager.partitions for one in replicas)
        )
        await brokers.fill(batches)
        yield brokers
        for task in tasks:
            task.cancel()
