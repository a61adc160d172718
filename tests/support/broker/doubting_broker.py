"""The confirmation of broker 1, with a controller and other brokers that a test controls."""

import asyncio
import contextlib
from types import SimpleNamespace

from broker.confirmation import questions
from broker.confirmation.confirmation import RESPONSE_TIMEOUT_MS_MIN, Confirmation
from controller.generated import control_pb2 as pb
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.levels import Level
from tests.support.controller.cluster_states import Cluster

PATIENCE_SECONDS = RESPONSE_TIMEOUT_MS_MIN / 1000


class DoubtingBroker:
    """It leads the topics `t`, `pair` and `single`, which have three, two and one replicas.

    It misses all later changes of `cluster`, which the other brokers know.
    """

    def __init__(self, level, broker_count):
        self.cluster = Cluster(broker_count, level=level)
        for name, replicas in {"t": (1, 2, 3), "pair": (1, 2), "single": (1,)}.items():
            self.cluster.topic(name, replicas)
        self.state, offset = self.cluster.state.copy(), self.cluster.index
        self.metadata = SimpleNamespace(state=self.state, offset=offset, applied_offset=offset)
        self.broker_epoch = self.cluster.epoch(1)
        self.round_trip_seconds = None
        """Of the controller. None: it is silent."""
        self.peers = dict.fromkeys(range(2, broker_count + 1), "responds")
        """Or "silent", or "dead"."""
        self.questions = 0
        self.suspended_ms = 0
        self.confirmation = Confirmation(
            1,
            self.metadata,
            self,
            self,
            refuses=self._refuses,
            now_ms=lambda: int(1000 * asyncio.get_running_loop().time()) + self.suspended_ms,
            heartbeat_ms=500,
            patience_ms=RESPONSE_TIMEOUT_MS_MIN,
        )

    def beat(self):
        number = self.confirmation.on_heartbeat()
        if self.round_trip_seconds is not None:
            asyncio.get_running_loop().call_later(self.round_trip_seconds, self.confirm, number)

    def confirm(self, number, controller_epoch=1):
        granted = pb.Confirmation(number=number, offset=self.metadata.offset, duration_ms=900)
        response = pb.SessionResponse(controller_epoch=controller_epoch, confirmation=granted)
        self.confirmation.on_applied(response)

    async def call(self, broker_id, request, on_transit=None):
        self.questions += 1
        self._called = broker_id
        if self.peers[broker_id] == "dead":
            raise ProtocolError(ErrorCode.NETWORK_EXCEPTION)
        if self.peers[broker_id] == "silent":
            await asyncio.Event().wait()
        metadata = SimpleNamespace(state=self.cluster.state, offset=self.cluster.index)
        response = await questions.respond(metadata, request)
        await asyncio.sleep(0.01)
        return response

    async def _refuses(self, host, port):
        return self.peers[self._called] == "dead"

    async def served(self, *, is_read=True):
        """The topics that a request may use, and how many seconds it has waited."""
        loop = asyncio.get_running_loop()
        began = loop.time()
        verdict = await self.confirmation.wait(is_read=is_read)
        names = {
            topic.name
            for topic in self.state.topics.values()
            if verdict is None or verdict.covers(self.state, topic.partitions[0], is_read=is_read)
        }
        return names, loop.time() - began


@contextlib.asynccontextmanager
async def doubting_broker(level=Level.LATEST, broker_count=3):
    broker = DoubtingBroker(level, broker_count)
    running = asyncio.create_task(broker.confirmation.run())
    await asyncio.sleep(0)
    try:
        yield broker
    finally:
        running.cancel()
        await asyncio.wait([running])
