"""Java and librdkafka run through a new password, new TLS keys and a rolling restart."""

import contextlib
import json
import ssl
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from subprocess import PIPE, Popen

from confluent_kafka import Consumer, KafkaError, Producer
from cryptography import x509

from ottla.client import Admin
from ottla.core.security import acl_words
from ottla.core.security.acls import AclPermission
from ottla.testing import Cluster
from tests.support.cluster.shell import run_in_child
from tests.support.kafka.apache_kafka import java
from tests.support.security.user_accounts import ottla
from tests.support.waiting import wait_until

PROGRAM = Path(__file__).parent / "kafka" / "RoundTrips.java"
SECONDS_MAX = 120
USER = "service"
DISCONNECTS = (KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN)
"""librdkafka reports each closed connection to its error callback, and connects again."""


@contextlib.contextmanager
def java_service(cluster, topic, password, folder):
    """Yield a function that returns the number of records that were sent, read and committed."""
    settings, output = folder / f"{topic}.properties", folder / f"{topic}.out"
    settings.write_text(
        f"bootstrap.servers={cluster.bootstrap}\n"
        "security.protocol=SASL_SSL\n"
        "sasl.mechanism=SCRAM-SHA-512\n"
        "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required "
        f'username="{USER}" password="{password}";\n'
        "ssl.truststore.type=PEM\n"
        f"ssl.truststore.location={cluster.client_config['ssl.ca.location']}\n"
    )

    def count():
        assert process.poll() is None, f"{topic} has ended"
        return len(output.read_text().splitlines())

    command = java(str(PROGRAM), str(settings), topic)
    with output.open("w") as file, Popen(command, stdin=PIPE, stdout=file) as process:
        try:
            yield count
            process.communicate(b"\n", SECONDS_MAX)
            assert process.returncode == 0
        finally:
            process.kill()


@contextlib.contextmanager
def librdkafka_service(cluster, topic, password, folder):
    """Like `java_service`."""
    errors, numbers, stop = [], [], threading.Event()
    settings = {
        "bootstrap.servers": cluster.bootstrap,
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": "SCRAM-SHA-256",
        "sasl.username": USER,
        "sasl.password": password,
        "ssl.ca.location": cluster.client_config["ssl.ca.location"],
        "error_cb": lambda error: error.code() in DISCONNECTS or errors.append(error),
    }

    def run():
        producer = Producer({**settings, "enable.idempotence": True})
        consumer = Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest"})
        with contextlib.closing(consumer):
            consumer.subscribe([topic])
            while not stop.wait(0.05):
                text = b"%d" % len(numbers)
                producer.produce(
                    topic, text, text, on_delivery=lambda error, _: error and errors.append(error)
                )
                assert producer.flush(SECONDS_MAX) == 0
                record = consumer.poll(SECONDS_MAX)
                assert (record.error(), record.value()) == (None, text)
                numbers.append(text)

    def count():
        assert not errors
        assert not running.done(), running.result()
        return len(numbers)

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            yield count
        finally:
            stop.set()
    running.result()
    assert not errors


def served_key(cluster, node_id):
    host, port = cluster.address(node_id).split(":")
    certificate = ssl.get_server_certificate((host, int(port)))
    return x509.load_pem_x509_certificate(certificate.encode()).public_key()


def test_clients_run_through_a_new_password_new_keys_and_a_rolling_restart(tmp_path):
    settings = {"sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512"}
    with (
        Cluster(3, secure=True, settings=settings) as cluster,
        Admin(cluster.bootstrap, security=cluster.security) as admin,
        contextlib.ExitStack() as new_services,
        contextlib.ExitStack() as old_services,
    ):
        counts, topics = [], []

        def new_password(*options):
            done = ottla(cluster, "add", USER, "--generate", "--json", *options)
            return json.loads(done.output)["password"]

        def start_services(stack, password):
            for service in (java_service, librdkafka_service):
                topics.append(topic := f"{service.__name__}-{len(topics)}")
                admin.create_topic(topic, 3, replication_factor=3)
                counts.append(stack.enter_context(service(cluster, topic, password, tmp_path)))

        def wait_for_progress():
            goals = [(count, count() + 10) for count in counts]
            wait_until(
                lambda: all(count() >= goal for count, goal in goals), seconds_max=SECONDS_MAX
            )

        everything = [*map(acl_words.parse_resource, ("topic:*", "group:*"))]
        admin.create_acls(
            acl_words.entries(
                AclPermission.ALLOW, f"User:{USER}", "all", everything, ["*"], prefix=False
            )
        )
        start_services(old_services, new_password())
        wait_for_progress()

        password = new_password("--keep-old", "24h")
        start_services(new_services, password)
        wait_for_progress()

        keys = {node_id: served_key(cluster, node_id) for node_id in cluster.node_ids}
        certs = cluster.directory / "certs"
        run_in_child("certs", "renew", "--all", "--new-keys", "--out", certs, code=0)
        wait_until(
            lambda: all(served_key(cluster, node_id) != key for node_id, key in keys.items()),
            seconds_max=SECONDS_MAX,
        )
        wait_for_progress()

        for node_id in cluster.node_ids:
            cluster.restart(node_id)
            for topic in topics:
                cluster.wait_in_sync(topic)
            wait_for_progress()

        # The services with the old password are retired, and the next rotation ends that password.
        old_services.close()
        del counts[:2]
        new_password("--keep-old", "24h")
        wait_for_progress()
