import pytest

from ottla.client import Admin, TransactionalProducer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.testing import Cluster

SETTING = "transaction.state.log.min.isr"


@pytest.mark.parametrize("count", [1, 2])
def test_the_topic_of_transactions_gets_the_minimum_of_the_settings_file(count):
    with Cluster(brokers=count, settings={SETTING: count, "min.insync.replicas": 1}) as cluster:
        with TransactionalProducer(cluster.bootstrap, transactional_id="billing") as producer:
            producer.init_transactions()
        with Admin(cluster.bootstrap) as admin:
            topic = ConfigResource(ResourceKind.TOPIC, "__transaction_state")
            entries = {entry.name: entry for entry in admin.describe_configs(topic)}
    assert entries["min.insync.replicas"].value == str(count)
    assert not entries["min.insync.replicas"].is_default
