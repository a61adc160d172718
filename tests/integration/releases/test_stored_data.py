"""Data that a released version left after kill -9 of all nodes opens whole."""

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient

from ottla.client import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.quotas import CLIENT_ID, QuotaEntity
from tests.support.waiting import SECONDS_MAX
from tests.upgrade.releases import RELEASES
from tests.upgrade.stored_data import (
    SAMPLES,
    check_records,
    records,
    running_sample,
)


@pytest.fixture(scope="module", params=RELEASES)
def opened(request, tmp_path_factory):
    with running_sample(SAMPLES[request.param], tmp_path_factory.mktemp("stored")) as sample:
        yield sample


def test_every_record_is_there_as_it_was(opened):
    check_records(*opened)


def test_the_last_value_of_every_key_of_a_compacted_topic_is_there(opened):
    bootstrap, what = opened
    values = {}
    for messages in records(bootstrap, "profiles", (0, 1)).values():
        for message in messages:
            values[message.key().decode()] = message.value() and message.value().decode()
    there = {key: value for key, value in values.items() if value is not None}
    assert there == what["profiles"]["values"]


def test_groups_go_on_where_they_were(opened):
    bootstrap, what = opened
    admin = AdminClient({"bootstrap.servers": bootstrap})
    for name in ("billing", "shipping"):
        asked = admin.list_consumer_group_offsets(
            [confluent_kafka.ConsumerGroupTopicPartitions(name)]
        )
        offsets = asked[name].result(SECONDS_MAX).topic_partitions
        assert [[o.topic, o.partition, o.offset] for o in offsets] == what[f"group {name}"]


def test_settings_and_quotas_hold(opened):
    bootstrap, what = opened
    with Admin(bootstrap) as admin:
        for kind, name, key in (
            (ResourceKind.TOPIC, "orders", "--topic orders"),
            (ResourceKind.BROKER, "", "--all-brokers"),
            (ResourceKind.GROUP, "shipping", "--group shipping"),
        ):
            entries = admin.describe_configs(ConfigResource(kind, name))
            now = {entry.name: entry.value for entry in entries if not entry.is_default}
            stored = {one["name"]: one["value"] for one in what[f"config describe {key}"]}
            assert stored
            if kind is ResourceKind.BROKER:
                # Releases before 0.3.0 list the value of the nodes' files only for each topic.
                stored.setdefault("min.insync.replicas", "2")
            assert now == stored
        ((entity, quotas),) = admin.describe_quotas(QuotaEntity({CLIENT_ID: None}))
        assert entity.names == {CLIENT_ID: None}
        assert quotas == {"producer_byte_rate": 100_000_000}
