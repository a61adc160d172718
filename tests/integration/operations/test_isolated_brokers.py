"""The doctor names an isolated broker, and `ottla broker serve-reads` makes a survivor readable."""

import json

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

from ottla.client import Admin
from ottla.client.administration.isolation import serve_reads
from ottla.client.model import NewTopic
from ottla.client.options import ClientOptions
from ottla.testing import Cluster
from ottla.tools.local import health
from ottla.tools.local.isolation import read_isolation_report
from ottla.tools.local.probes import brokers_seen
from tests.support.cluster.operating import documented, is_isolated, ottla, reported, write
from tests.support.http.web import client
from tests.support.waiting import SECONDS_MAX, wait_until

pytestmark = pytest.mark.default_leases

SERVE_READS = "ottla broker serve-reads ID"
CONSUME = "ottla consume TOPIC --partition N --from-beginning --to-end"


@pytest.fixture
def cluster(tmp_path):
    settings = {
        "auto.leader.rebalance.enable": False,
        "audit.log.file": f"{tmp_path}/audit-{{node.id}}.log",
    }
    with Cluster(settings=settings) as cluster:
        yield cluster


def isolation_findings(cluster, node_id):
    """What the doctor reports if it is given only the address of this node."""
    done = ottla(cluster, f"ottla doctor --json --bootstrap {cluster.address(node_id)}", code=1)
    return [one for one in done.json["findings"] if one["procedure"].endswith("is-isolated")]


def read_with_librdkafka(address, topic, count):
    settings = {"bootstrap.servers": address, "group.id": "unused", "enable.auto.commit": False}
    with Consumer(settings) as consumer:
        consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
        return [int(one.value()) for one in consumer.consume(count, 60)]


def test_a_survivor_of_silent_nodes_serves_reads_after_the_doctors_command(cluster, tmp_path):
    topic = cluster.fresh_topic(partitions=1, replication_factor=3)
    write(cluster, topic, range(3))
    survivor = cluster.leader(topic, 0)
    silent = sorted({*cluster.node_ids} - {survivor})
    command = f"ottla broker serve-reads {survivor}"
    assert f"broker {survivor} is not isolated" in ottla(cluster, command, code=1).error
    for node_id in silent:
        cluster.pause(node_id)

    (finding,) = isolation_findings(cluster, survivor)
    only = ("--bootstrap", cluster.address(survivor))
    assert f"'{command} {' '.join(only)}'" in finding["remedy"]
    assert command in ottla(cluster, "ottla status", *only, code=1).error
    wrong = ottla(cluster, f"ottla broker serve-reads {silent[0]}", *only, code=1)
    assert f"{cluster.address(survivor)} is broker {survivor}" in wrong.error
    assert "would serve" in ottla(cluster, command, "--dry-run", *only, code=0).output
    assert is_isolated(cluster, survivor)

    assert "may lack their newer records" in documented(cluster, SERVE_READS, ID=survivor)
    assert documented(cluster, CONSUME, TOPIC=topic, N=0).split() == ["0", "1", "2"]
    assert read_with_librdkafka(cluster.address(survivor), topic, 3) == [0, 1, 2]
    entries = map(json.loads, (tmp_path / f"audit-{survivor}.log").read_text().splitlines())
    results = [one["result"] for one in entries if one.get("resource_type") == "CONFIRMATION"]
    assert results == ["allowed"]

    for node_id in silent:
        cluster.resume(node_id)
    with client(cluster, survivor) as http:
        wait_until(lambda: 'confirmation{state="confirmed"} 1' in http.get("/metrics").text)
    cluster.partition(survivor)
    wait_until(lambda: is_isolated(cluster, survivor), "the end of the command's effect")


def test_the_doctor_names_one_isolated_broker_of_three_through_any_address(cluster):
    cluster.partition(1)
    assert "no controller confirms broker 1" in reported(cluster, 1, "broker_isolated")
    for node_id in (1, 2):
        (finding,) = isolation_findings(cluster, node_id)
        assert finding["problem"].startswith("node 1: ")
    assert "serve-reads" not in finding["remedy"]
    only = ("--bootstrap", cluster.address(1))
    refused = ottla(cluster, "ottla broker serve-reads 1", *only, code=1)
    assert "broker 2 and a controller still run" in refused.error
    ottla(cluster, "ottla topic list", *only, code=0)
    cluster.heal()
    wait_until(lambda: ottla(cluster, "ottla doctor").code == 0)


def test_a_broker_that_another_reports_as_fenced_refuses_to_serve_reads():
    with Cluster(4) as cluster:
        cluster.partition(1, [2, 3])  # node 4 is no controller
        wait_until(lambda: is_isolated(cluster, 1))
        wait_until(lambda: brokers_seen(cluster.address(4)) == {2, 3, 4})
        refused = ottla(cluster, "ottla broker serve-reads 1", code=1)
        assert "broker 4 reports broker 1 as fenced" in refused.error
        assert is_isolated(cluster, 1)


def test_a_secure_survivor_checks_the_rights_to_serve_reads_without_a_controller():
    with Cluster(secure=True) as cluster:
        cluster.pause(2)
        cluster.pause(3)
        options = ClientOptions.make(SECONDS_MAX, security=cluster.security)
        wait_until(lambda: read_isolation_report(cluster.address(1), options.security))
        serve_reads(cluster.address(1), options, 1, validate_only=False)
        wait_until(lambda: "declares the silent brokers dead" in cluster.log(1))


def test_two_survivors_serve_what_they_confirm_and_the_rest_after_the_command():
    with Cluster(4, settings={"auto.leader.rebalance.enable": False}) as cluster:
        with Admin(cluster.bootstrap) as admin:
            replicas = {"full": (3, 4, 1), "pair": (3, 1)}
            admin.create_topics(
                [NewTopic(name, assignments={0: replicas[name]}) for name in replicas]
            )
        for name in replicas:
            write(cluster, name, range(3))
        cluster.pause(1)
        cluster.pause(2)
        assert read_with_librdkafka(cluster.address(3), "full", 3) == [0, 1, 2]
        only = ("--bootstrap", cluster.address(3))
        problems = sorted(finding["problem"] for finding in isolation_findings(cluster, 3))
        assert problems[0].startswith("node 3: ")
        assert "only what the remaining replicas confirm" in problems[0]
        assert not is_isolated(cluster, 3)
        ottla(cluster, "ottla broker serve-reads 3", *only, code=0)
        assert read_with_librdkafka(cluster.address(3), "pair", 3) == [0, 1, 2]
        consumed = ottla(cluster, CONSUME.replace("TOPIC", "full").replace("N", "0"), *only, code=0)
        assert consumed.output.split() == ["0", "1", "2"]
        with client(cluster, 3) as http:
            assert http.get("/health/serving").status_code == 200


def test_the_doctor_names_a_broker_that_is_cut_off_after_its_first_response(monkeypatch):
    with Cluster(4) as cluster:
        with Admin(cluster.bootstrap) as admin:
            admin.create_topics([NewTopic("full", assignments={0: (3, 4, 1)})])
        write(cluster, "full", range(3))
        probe_all = health._probe_all_addresses

        def probe_and_pause(*arguments):
            facts = probe_all(*arguments)
            cluster.pause(1)
            cluster.pause(2)
            wait_until(
                lambda: read_isolation_report(cluster.address(3), None) and is_isolated(cluster, 4)
            )
            return facts

        monkeypatch.setattr(health, "_probe_all_addresses", probe_and_pause)
        problems = health.observe_for_doctor(cluster.address(3), None).problems
        third, fourth = sorted(one.cause for one in problems if one.kind == "broker_isolated")
        assert "broker 3, and most other brokers are silent" in third
        assert "no controller confirms broker 4" in fourth
