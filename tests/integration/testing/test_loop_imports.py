"""An import on the event loop delays every client of the node."""

import sys
from urllib.request import urlopen

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient

from ottla.client import Admin, ShareConsumer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.errors import OttlaError
from ottla.protocol.calls.backup import RestoreRequest
from ottla.protocol.calls.mirror import LinkRequest
from ottla.testing import Cluster
from ottla.tools.local import processes
from tests.support.client.command_line import ottla
from tests.support.paths import program_text
from tests.support.waiting import wait_until

REPORTING_SERVER = program_text(__file__, "loop_imports_reporting_server.py")


def copy_in_transaction(bootstrap, topic, protocol):
    common = {"bootstrap.servers": bootstrap}
    group = {"group.id": protocol, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    consumer = Consumer(common | group)
    consumer.subscribe([topic])
    record = wait_until(lambda: consumer.poll(0.1), "a record")
    producer = Producer(common | {"transactional.id": protocol, "compression.type": "zstd"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce(topic, record.value() * 100)
    positions = consumer.position(consumer.assignment())
    producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata())
    producer.commit_transaction()
    consumer.close()


def consume_shared(cluster, topic):
    with ShareConsumer(cluster.bootstrap, group="shared") as consumer:
        consumer.subscribe([topic])

        def send_and_poll():
            cluster.send(topic, b"job")
            return consumer.poll()

        wait_until(send_and_poll, "a shared record")
        consumer.commit()


def administer(admin, topic):
    admin.describe_cluster()
    admin.describe_quorum()
    admin.describe_levels()
    admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic))
    admin.describe_configs(ConfigResource(ResourceKind.BROKER, "1"))
    for group in admin.list_groups():
        admin.describe_group(group.group_id)
    admin.committed_offsets("classic")
    admin.share_offsets("shared")
    admin.delete_groups(["classic"])
    admin.list_transactions()
    admin.describe_transaction("classic")
    admin.set_password("ann", "a long enough password")
    admin.describe_users()
    admin.describe_accounts()
    admin.list_reassignments()
    admin.move_status()
    admin.healing_status()
    admin.scrub_status()
    admin.list_mirrors()
    admin.create_partitions(topic, 2)
    admin.delete_records({(topic, 0): 1})
    admin.delete_topic(topic)
    admin.list_deleted_topics()


@pytest.fixture
def reports(tmp_path, monkeypatch):
    """The folder in which each node lists its imports, once its preloading has ended."""
    folder = tmp_path / "reports"
    folder.mkdir()
    command = [sys.executable, "-Ic", REPORTING_SERVER, str(folder)]
    monkeypatch.setattr("ottla.tools.local.processes.server_command", lambda: command)
    # As in production, no launcher forks the node.
    monkeypatch.setattr("ottla.tools.local.cluster.shared_launcher", lambda: None)
    monkeypatch.setattr("ottla.tools.local.cluster.start_node", processes.start_node)
    return folder


def wait_for_preloading(reports, nodes):
    wait_until(lambda: len([*reports.iterdir()]) == nodes, "the end of the preloading")


def imports_in(reports):
    lines = {line for file in reports.iterdir() for line in file.read_text().splitlines()}
    # A production node has no channel for the helpers of tests.
    return sorted(line for line in lines if not line.startswith("broker.node.testing."))


def test_no_request_imports_a_module_on_the_event_loop_after_the_preloading(reports):
    with Cluster(brokers=1) as cluster, Admin(cluster.bootstrap) as admin:
        wait_for_preloading(reports, nodes=1)
        topic = cluster.fresh_topic(partitions=1)
        cluster.send(topic, b"first")
        for protocol in ("classic", "consumer"):
            copy_in_transaction(cluster.bootstrap, topic, protocol)
        consume_shared(cluster, topic)
        administer(admin, topic)
        for command in ("doctor", "status", "top", "audit"):
            ottla(cluster.bootstrap, command, code=None)
        for path in ("metrics", "subjects", "v1/topics", ""):
            urlopen(f"http://{cluster.http_address(1)}/{path}").close()
    assert imports_in(reports) == []


def send_with_schemas(cluster):
    registry = SchemaRegistryClient(cluster.schema_registry_config)
    for level in ("id", "full"):
        topic = cluster.fresh_topic(partitions=1, settings={"ottla.value.schema.validation": level})
        registry.register_schema(f"{topic}-value", Schema('"string"', "AVRO"))
        cluster.send(topic, "valid", subject=f"{topic}-value")
        with pytest.raises(OttlaError, match="schema"):
            cluster.send(topic, b"invalid")


def back_up_and_restore(cluster, admin):
    topic = cluster.fresh_topic(partitions=1)
    cluster.send(topic, b"kept")
    admin.create_restore_point("point")
    admin.backup_status()
    admin.restore(RestoreRequest(point_name="point", topic=topic, new_name="restored"))
    wait_for_record(cluster, admin, "restored")


def mirror(source, target, admin):
    topic = source.fresh_topic(partitions=1)
    source.send(topic, b"copied")
    admin.create_mirror(LinkRequest(name="old", bootstrap=source.bootstrap))
    wait_for_record(target, admin, topic)
    admin.mirror_status("old")


def wait_for_record(cluster, admin, topic):
    wait_until(lambda: topic in [one.name for one in admin.list_topics()], "the topic")
    wait_until(lambda: cluster.records(topic), "its record")


def test_logins_schemas_backups_and_mirrors_import_no_module_on_the_event_loop(reports, tmp_path):
    with (
        Cluster(brokers=1) as source,
        Cluster(brokers=3, secure=True, archive=tmp_path / "archive") as cluster,
        Admin(cluster.bootstrap, security=cluster.security) as admin,
    ):
        wait_for_preloading(reports, nodes=4)
        admin.describe_acls()
        send_with_schemas(cluster)
        back_up_and_restore(cluster, admin)
        mirror(source, cluster, admin)
    assert imports_in(reports) == []
