"""An import on the event loop delays every client of the node."""

import sys
from urllib.request import urlopen

from confluent_kafka import Consumer, Producer

from ottla.client import Admin, ShareConsumer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.testing import Cluster
from ottla.tools.local import processes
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


def test_no_request_imports_a_module_on_the_event_loop_after_the_preloading(tmp_path, monkeypatch):
    report = tmp_path / "report"
    command = [sys.executable, "-Ic", REPORTING_SERVER, str(report)]
    monkeypatch.setattr("ottla.tools.local.processes.server_command", lambda: command)
    # As in production, no launcher forks the node.
    monkeypatch.setattr("ottla.tools.local.cluster.shared_launcher", lambda: None)
    monkeypatch.setattr("ottla.tools.local.cluster.start_node", processes.start_node)
    with Cluster(brokers=1) as cluster, Admin(cluster.bootstrap) as admin:
        wait_until(report.exists, "the end of the preloading")
        topic = cluster.fresh_topic(partitions=1)
        cluster.send(topic, b"first")
        for protocol in ("classic", "consumer"):
            copy_in_transaction(cluster.bootstrap, topic, protocol)
        consume_shared(cluster, topic)
        administer(admin, topic)
        for path in ("metrics", "subjects"):
            urlopen(f"http://{cluster.http_address(1)}/{path}").close()
        assert report.read_text().splitlines() == []
