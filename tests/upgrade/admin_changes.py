"""What an administrator does while brokers and controllers of two versions run together.

Every round changes each kind of metadata that is not a topic of its own (tests/chaos/churn.py has
those), and then asks every broker for all of it.
"""

from __future__ import annotations

from ottla.client import Admin, Producer
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.client.model import OffsetSpec
from ottla.client.options import ClientOptions
from ottla.client.quotas import CLIENT_ID, QuotaEntity
from ottla.testing import Cluster
from tests.support.waiting import wait_until

TOPIC = "administered"
PLACE = (TOPIC, 0)
CLIENT = QuotaEntity({CLIENT_ID: "nobody"})
RECORDS = 4
SETTINGS = {
    ConfigResource(ResourceKind.TOPIC, TOPIC): "retention.ms",
    ConfigResource(ResourceKind.BROKER, ""): "log.cleaner.delete.retention.ms",
    ConfigResource(ResourceKind.GROUP, "nobody"): "consumer.session.timeout.ms",
}
FIRST_VALUE = 50_000
"""Within the bounds of all settings above."""
PATIENT = ClientOptions(connect_timeout_ms=30_000)
"""A new client tries its only address once, and a busy machine may pause that node for seconds."""


class AdminChanges:
    """`make` changes everything once more, and waits until every broker knows it."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._rounds = 0
        with Admin(cluster.bootstrap) as admin:
            admin.create_topic(TOPIC, partitions=1)

    def make(self) -> None:
        """AssertionError names what a broker still says otherwise."""
        self._rounds += 1
        value = FIRST_VALUE + self._rounds
        nodes = self._cluster.node_ids
        first = self._rounds % len(nodes)
        replicas = (*nodes[first:], *nodes[:first])
        with Producer(self._cluster.bootstrap) as producer:
            for _ in range(RECORDS):  # each is a batch of its own
                producer.send(TOPIC, b"", partition=0)
                producer.flush()
        with Admin(self._cluster.bootstrap) as admin:
            for resource, name in SETTINGS.items():
                admin.alter_configs(resource, [ConfigChange(name, ConfigOperation.SET, str(value))])
            admin.alter_quotas(CLIENT, {"producer_byte_rate": value})
            admin.alter_reassignments({PLACE: replicas})
            admin.elect_leaders([PLACE])
            start = RECORDS * self._rounds - 1
            admin.delete_records({PLACE: start})
        wanted = {"replicas": replicas, "quota": value, "log start": start}
        wanted |= dict.fromkeys(SETTINGS.values(), str(value))
        for node in nodes:
            self._wait_known(node, wanted)

    def _wait_known(self, node: int, wanted: dict[str, object]) -> None:
        wait_until(
            lambda: self._known(node) == wanted,
            lambda: f"node {node} to report {wanted}, not {self._known(node)}",
        )

    def _known(self, node: int) -> dict[str, object]:
        with Admin(self._cluster.address(node), options=PATIENT) as admin:
            ((_, quotas),) = admin.describe_quotas(CLIENT)
            return {
                "replicas": admin.describe_topic(TOPIC).partitions[0].replicas,
                "quota": quotas["producer_byte_rate"],
                "log start": admin.list_offsets({PLACE: OffsetSpec.EARLIEST})[PLACE].offset,
                **{
                    name: entry.value
                    for resource, name in SETTINGS.items()
                    for entry in admin.describe_configs(resource)
                    if entry.name == name
                },
            }
