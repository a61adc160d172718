"""A client that sends each request to the current leader, and retries as real clients do."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from broker.api.handlers import fetch, produce
from broker.api.handlers.spec import HandlerSpec
from ottla.core.errors import RETRIABLE, ErrorCode
from ottla.protocol.messages import fetch_request, produce_request
from tests.simulation.lasting.client import NotServed, RoutingClient

if TYPE_CHECKING:
    from tests.simulation.power.world import PowerWorld


class Refused(Exception):
    """A broker has responded with an error that no client retries."""


class RetryingClient:
    def __init__(self, world: PowerWorld, name: str) -> None:
        self.routing = RoutingClient(world.new_client(name))
        self.process = self.routing.process
        self._world = world

    async def send(
        self,
        topic: str,
        spec: HandlerSpec,
        version: int,
        request: Any,
        result_of: Callable[[Any], Any] = lambda response: response,
        *,
        index: int = 0,
        code_field: str = "error_code",
    ) -> Any:
        """Send a request to the leader of a partition until it succeeds. Raises Refused.

        Returns the part of the response that `result_of` selects.
        """
        while True:
            leader_id = self._world.leader_id(topic, index)
            try:
                if leader_id is not None:
                    response = await self.routing.send(f"b{leader_id}", spec, version, request)
                    result = result_of(response)
                    code = ErrorCode(getattr(result, code_field))
                    if code is ErrorCode.NONE:
                        return result
                    if code not in RETRIABLE and code is not ErrorCode.CONCURRENT_TRANSACTIONS:
                        raise Refused(f"{spec.api_key.name}: {code.name}")
            except NotServed:
                pass
            await asyncio.sleep(0.05)

    async def produce(
        self, topic: str, index: int, batch: bytearray, version: int, transactional_id: str | None
    ) -> int:
        """Write a batch with acks=all, and return its offset."""
        data = produce_request.PartitionProduceData(index, memoryview(batch))
        topic_id = self._world.oracle.state.topic_ids[topic]
        request = produce_request.ProduceRequest(
            transactional_id=transactional_id,
            acks=-1,
            timeout_ms=1_000,
            topic_data=[
                produce_request.TopicProduceData(topic, topic_id=topic_id, partition_data=[data])
            ],
        )
        result = await self.send(
            topic,
            produce.HANDLER,
            version,
            request,
            lambda response: response.responses[0].partition_responses[0],
            index=index,
        )
        return result.base_offset

    async def fetch(self, topic: str, index: int, offset: int, *, wait_ms: int = 0) -> Any:
        """Return the partition's part of a response with `read_committed`."""
        partition = fetch_request.FetchPartition(
            partition=index, fetch_offset=offset, partition_max_bytes=1 << 20
        )
        topic_id = self._world.oracle.state.topic_ids[topic]
        request = fetch_request.FetchRequest(
            max_wait_ms=wait_ms,
            min_bytes=1,
            isolation_level=1,
            topics=[fetch_request.FetchTopic(topic_id=topic_id, partitions=[partition])],
        )
        return await self.send(
            topic,
            fetch.HANDLER,
            13,
            request,
            lambda response: response.responses[0].partitions[0],
            index=index,
        )
