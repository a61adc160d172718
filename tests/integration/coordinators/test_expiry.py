"""Producers and transactional ids expire within the intervals that the settings name."""

from __future__ import annotations

from confluent_kafka import Producer

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.testing import Cluster
from tests.support.waiting import wait_until

SETTINGS = {
    "producer.id.expiration.check.interval.ms": 100,
    "transactional.id.expiration.ms": 2_000,
    "transaction.remove.expired.transaction.cleanup.interval.ms": 100,
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": 100,
}


def test_an_abandoned_transaction_is_aborted_and_its_id_and_producer_expire() -> None:
    with Cluster(brokers=1, settings=SETTINGS) as cluster, Admin(cluster.bootstrap) as admin:
        own = {"transactional.id": "shop", "transaction.timeout.ms": 5_000}
        producer = Producer({**cluster.client_config, **own})
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce("orders", b"lost")
        assert producer.flush(60) == 0
        wait_until(lambda: not admin.list_transactions(), "the transactional id expires")
        assert len(admin.describe_producers([("orders", 0)])) == 1
        change = ConfigChange("producer.id.expiration.ms", ConfigOperation.SET, "100")
        admin.alter_configs(ConfigResource(ResourceKind.BROKER, ""), [change])
        wait_until(lambda: not admin.describe_producers([("orders", 0)]), "the producer expires")
