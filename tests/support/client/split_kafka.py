"""A fake Kafka whose brokers can be cut off from the others, while clients still reach them."""

from __future__ import annotations

import copy

from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.record.build import build_batch
from tests.support.client.fake_kafka import FIRST_PORT, HOST, FakeKafka, FakeTransport


class SplitKafka(FakeKafka):
    def __init__(self, brokers: int = 3) -> None:
        super().__init__(brokers)
        self.cluster_id = "fake"
        self.topic_ids: dict[str, bytes] = {}
        self.stale: dict[int, FakeKafka] = {}
        """The cluster as each cut-off broker still sees it."""
        self.isolated: set[int] = set()
        """These brokers close a connection at every request but ApiVersions."""
        self._bootstrap = super().bootstrap

    @property
    def bootstrap(self) -> str:
        return self._bootstrap

    def write(self, topic: str, count: int) -> None:
        for _ in range(count):
            self.append(topic, 0, build_batch([(None, b"order", (), 0)]))

    def cut_off(self, *node_ids: int, is_fenced: bool = True) -> None:
        """The others elect new leaders. The cut-off brokers refuse nothing, as in Kafka."""
        shared = {id(one): one for one in (self.clock, self.seen, self.stale)}
        self.stale.update(dict.fromkeys(node_ids, copy.deepcopy(self, shared)))
        for key in (ApiKey.CREATE_TOPICS, ApiKey.DELETE_TOPICS):
            self.stale[node_ids[0]].errors[key].extend([ErrorCode.REQUEST_TIMED_OUT] * 100)
        others = [one for one in self.brokers if one not in node_ids]
        if is_fenced:
            self.brokers = others
        for partitions in self.topics.values():
            for partition in partitions:
                if partition.leader_id in node_ids:
                    partition.leader_id = others[0]
                    partition.leader_epoch += 1

    def connect(self, host: str, port: int, timeout_ms: int) -> FakeTransport:
        node_id = port - FIRST_PORT
        if host == HOST and node_id in self.stale and node_id not in self.down:
            return FakeTransport(self, node_id)
        return super().connect(host, port, timeout_ms)

    def serve(self, transport: FakeTransport, frame: bytes) -> None:
        if transport.node_id in self.isolated and int.from_bytes(frame[:2]) != ApiKey.API_VERSIONS:
            transport.answers.append((self.clock.now_ms(), None))
        else:
            FakeKafka.serve(self.stale.get(transport.node_id, self), transport, frame)

    def _metadata(self, request, node_id):
        response = super()._metadata(request, node_id)
        response.cluster_id = self.cluster_id
        for topic in response.topics:
            topic.topic_id = self.topic_ids.get(topic.name, topic.topic_id)
        return response


def split_orders(brokers: int = 3, **options) -> SplitKafka:
    """Broker 1 is cut off. It still leads `orders` with 20 records, and its successor has 30."""
    kafka = SplitKafka(brokers)
    kafka.create("orders")
    kafka.write("orders", 20)
    kafka.cut_off(1, **options)
    kafka.write("orders", 10)
    return kafka
