"""promtool evaluates the shipped rules and dashboards on the metrics of real nodes.

Each test runs with the labels of every shipped scrape configuration, and with two clusters in one
Prometheus. The expected values are those of kafka_exporter and of Kafka's own metrics.
"""

from __future__ import annotations

import json
import re
import subprocess
import urllib.request
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import confluent_kafka
import pytest
import yaml
from prometheus_client.parser import text_string_to_metric_families

from deploy.grafana.scope import CLUSTER_LABELS
from ottla.client.admin import Admin
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from tests.support.cluster.dashboards import queries
from tests.support.cluster.scrape_targets import CONFIGURATIONS, RULE_FILES, Labels, Targets
from tests.support.coordinators.commits import commit_offsets
from tests.support.waiting import SECONDS_MAX, wait_until

pytestmark = [pytest.mark.needs("promtool"), pytest.mark.xdist_group("kafka_names")]

FILE = RULE_FILES[1]
RULES = [rule for group in yaml.safe_load(FILE.read_bytes())["groups"] for rule in group["rules"]]
CONTROLLER = "kafka_controller_kafkacontroller"
REPLICAS = "kafka_server_replicamanager"
TRAFFIC = "kafka_server_brokertopicmetrics"
MINUTES = 6
"""The time at which the expressions are checked. Alerts that wait for five minutes then fire."""

Result = dict[str, float]
"""Values by series, in PromQL's notation."""


@dataclass(frozen=True, slots=True)
class Sample:
    node_id: int
    name: str
    labels: Labels
    value: float


def series(name: str, labels: Mapping[str, str]) -> str:
    return name + "{" + ",".join(f"{key}={json.dumps(labels[key])}" for key in labels) + "}"


def scrape(cluster: Cluster) -> list[Sample]:
    samples = []
    for node_id in cluster.running:
        url = f"http://{cluster.http_address(node_id)}/metrics"
        with urllib.request.urlopen(url, timeout=SECONDS_MAX) as response:
            page = response.read().decode()
        for family in text_string_to_metric_families(page):
            samples += [Sample(node_id, *sample[:3]) for sample in family.samples]
    return samples


def scrape_when(cluster: Cluster, totals: Mapping[str, float]) -> list[Sample]:
    """Scrape until, for each pattern, the matching series have the given total."""
    samples: list[Sample] = []

    def found() -> dict[str, float]:
        named = [(series(sample.name, sample.labels), sample.value) for sample in samples]
        return {
            pattern: sum(value for name, value in named if re.match(pattern, name))
            for pattern in totals
        }

    def has_totals() -> bool:
        samples[:] = scrape(cluster)
        return found() == totals

    wait_until(has_totals, lambda: f"{totals} in place of {found()}", pause_seconds=0.2)
    return samples


@pytest.fixture(scope="module")
def pages() -> tuple[list[Sample], list[Sample]]:
    """The samples of a healthy cluster, and those after the stop of node 3.

    `orders` has 6 partitions with 3 replicas, and 10 records in each of the first two. One more
    record was too large. The group `billing` owns all partitions, and has committed the offset 3 in
    the first. `single` has its only replica on node 3. A topic with 5 records was deleted.
    """
    with (
        Cluster(brokers=3, settings={"offsets.topic.num.partitions": 1}) as cluster,
        Admin(cluster.bootstrap) as admin,
    ):
        admin.create_topic("orders", 6, 3, {"max.message.bytes": "1000"})
        admin.create_topic("deleted", 1, 3)
        admin.create_topics([NewTopic("single", assignments={0: (3,)})])
        producer = confluent_kafka.Producer(
            {**cluster.client_config, "log_level": 0, "allow.auto.create.topics": False}
        )
        for number in range(20):
            producer.produce("orders", b"x", partition=number % 2)
        for _ in range(5):
            producer.produce("deleted", b"x")
        producer.produce("orders", b"x" * 2000, partition=2)
        assert producer.flush(SECONDS_MAX) == 0
        admin.delete_topic("deleted")
        commit_offsets(cluster.bootstrap, "billing", {("orders", 0): 3})
        settings = {"group.id": "billing", "enable.auto.commit": False, "log_level": 0}
        consumer = confluent_kafka.Consumer({**cluster.client_config, **settings})
        try:
            consumer.subscribe(["orders"])
            assert consumer.poll(SECONDS_MAX) is not None
            totals = {
                "ottla_group_lag_records": 7 + 10,
                'ottla_partition_high_watermark.*"orders"': 60,
                'ottla_partition_in_sync_replicas.*"orders"': 18,
                'ottla_partition.*"deleted"': 0,
                "ottla_controller_known_topics": 3 * 3,
            }
            healthy = scrape_when(cluster, totals)
        finally:
            consumer.close()
        assert cluster.stop(3)
        totals = {
            "ottla_controller_known_fenced_brokers": 2,
            "ottla_controller_partitions_offline": 1,
            "ottla_quorum_voter_absent": 1,
            "ottla_group_lag_offsets": 7,
            'ottla_partition_in_sync_replicas.*"orders"': 12,
            "ottla_partitions_under_replicated": 7,
        }
        return healthy, scrape_when(cluster, totals)


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(name, marks=[pytest.mark.needs("helm")] if name == "chart" else [])
        for name in CONFIGURATIONS
    ],
)
def clusters(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> list[Targets]:
    """The targets of two clusters."""
    targets_of = CONFIGURATIONS[request.param]
    return [targets_of(name, tmp_path_factory.mktemp(name)) for name in ("first", "second")]


def stored(clusters: Iterable[Targets], pages: Iterable[list[Sample]]) -> dict[str, str]:
    """Return the input series of promtool, in which each sample keeps its value."""
    return {
        series(sample.name, targets.attach(sample.node_id, sample.labels)): (
            f"{sample.value:f}x{MINUTES}"
        )
        for targets, samples in zip(clusters, pages, strict=True)
        for sample in samples
        if not sample.name.endswith("_bucket")
    }


def check(
    folder: Path,
    clusters: Iterable[Targets],
    inputs: Mapping[str, str],
    expected: Mapping[str, Result],
) -> None:
    """Assert the result of each expression after the rules have run."""
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in inputs.items()],
        "promql_expr_test": [
            {
                "expr": expression,
                "eval_time": f"{MINUTES}m",
                "exp_samples": [{"labels": key, "value": value} for key, value in result.items()],
            }
            for expression, result in expected.items()
        ],
    }
    # promtool runs only one of the groups that have the same name, as two releases' groups do.
    files = sorted({file for targets in clusters for file in targets.rule_files})
    groups = [group for file in files for group in yaml.safe_load(file.read_bytes())["groups"]]
    groups = [group | {"name": f"group-{number}"} for number, group in enumerate(groups)]
    (folder / "rules.yml").write_text(json.dumps({"groups": groups}), "utf-8")
    file = folder / "test.yml"
    file.write_text(json.dumps({"rule_files": ["rules.yml"], "tests": [test]}), "utf-8")
    promtool("test", "rules", str(file))


def promtool(*arguments: str) -> None:
    done = subprocess.run(
        ["promtool", *arguments], capture_output=True, text=True, timeout=SECONDS_MAX
    )
    assert done.returncode == 0, done.stdout + done.stderr


def identity(targets: Targets) -> Labels:
    return {key: value for key, value in targets.shared.items() if key in CLUSTER_LABELS}


def test_the_file_is_valid_and_the_nodes_export_each_source_metric(pages) -> None:
    promtool("check", "rules", "--lint-fatal", str(FILE))
    sources = {name for rule in RULES for name in re.findall(r"\bottla_\w+", rule["expr"])}
    assert sources - {sample.name for samples in pages for sample in samples} == set()


def test_the_names_have_kafkas_values_in_each_cluster(tmp_path, pages, clusters) -> None:
    orders, single = '{topic="orders"}', '{topic="single"}'
    records = f"{TRAFFIC}_messagesin_total"
    requests = "kafka_network_requestmetrics_requests_total"
    errors = "kafka_network_requestmetrics_errors_total"
    totals: dict[str, tuple[int, int | None]] = {
        f"sum({CONTROLLER}_activecontrollercount)": (1, 1),
        f"count({CONTROLLER}_offlinepartitionscount)": (3, 2),
        f"min({CONTROLLER}_offlinepartitionscount)": (0, 1),
        f"min({CONTROLLER}_activebrokercount)": (3, 2),
        f"min({CONTROLLER}_fencedbrokercount)": (0, 1),
        f"min({CONTROLLER}_globaltopiccount)": (3, 3),
        f"min({CONTROLLER}_globalpartitioncount)": (8, 8),
        f"sum({REPLICAS}_underreplicatedpartitions)": (0, 7),
        f"sum({REPLICAS}_underminisrpartitioncount)": (0, 0),
        f"sum({REPLICAS}_leadercount)": (8, 7),
        f"sum({REPLICAS}_partitioncount)": (22, 14),
        f"sum({REPLICAS}_offlinereplicacount)": (0, 0),
        # The controller removed the stopped broker from the ISRs, which Kafka does not count.
        f"sum({REPLICAS}_isrshrinks_total)": (0, 0),
        f"count({REPLICAS}_isrexpands_total)": (3, 2),
        f"count({TRAFFIC}_replicationbytesin_total)": (3, 2),
        f"count({TRAFFIC}_replicationbytesout_total)": (3, 2),
        f'count({TRAFFIC}_bytesin_total{{topic=""}})': (3, 2),
        f'count({TRAFFIC}_bytesout_total{{topic=""}})': (3, 2),
        f"sum({records}{orders})": (20, None),
        f'sum({records}{{topic=""}}) - sum({records}{{topic!=""}})': (
            5,
            None,
        ),
        "sum(kafka_log_logmanager_offlinelogdirectorycount)": (0, 0),
        f"sum(kafka_log_log_logendoffset{orders})": (60, 40),
        f"count(kafka_cluster_partition_replicascount{orders})": (18, 12),
        f"sum(kafka_cluster_partition_replicascount{orders})": (18, 18),
        f"sum(kafka_cluster_partition_insyncreplicascount{orders})": (18, 12),
        f"sum(kafka_cluster_partition_underreplicated{orders})": (0, 6),
        f"sum(kafka_topic_partition_in_sync_replica{orders})": (18, 12),
        f"sum(kafka_topic_partition_under_replicated_partition{orders})": (0, 6),
        f"sum(kafka_topic_partition_current_offset{orders})": (20, 20),
        f"sum(kafka_topic_partitions{single})": (1, 1),
        f"sum(kafka_topic_partition_replicas{single})": (1, 1),
        f"count(kafka_topic_partition_in_sync_replica{single})": (1, 1),
        f"count(kafka_topic_partition_current_offset{single}) or vector(0)": (1, 0),
        f'count({errors}{{request="Produce",error="MESSAGE_TOO_LARGE"}})': (
            1,
            None,
        ),
        f'sum({requests}{{request="FetchConsumer"}} - ignoring (request) '
        f'{requests}{{request="Fetch"}})': (
            0,
            None,
        ),
    }
    expected = {
        restricted(expression, identity(targets)): {"{}": value}
        for expression, values in totals.items()
        for targets, value in zip(clusters, values, strict=True)
        if value is not None
    }
    check(tmp_path, clusters, stored(clusters, pages), expected)


def restricted(expression: str, labels: Labels) -> str:
    selector = series("", labels)
    return re.sub(r"kafka_\w+", lambda name: name[0] + selector, expression).replace("}{", ",")


def test_the_names_have_kafkas_labels(tmp_path, pages, clusters) -> None:
    lag = {"consumergroup": "billing", "topic": "orders"}
    exact = [
        ("kafka_topic_partitions", {"topic": "orders"}, 6),
        ("kafka_topic_partition_replicas", {"topic": "orders", "partition": "0"}, 3),
        ("kafka_topic_partition_current_offset", {"topic": "orders", "partition": "0"}, 10),
        ("kafka_topic_partition_oldest_offset", {"topic": "orders", "partition": "0"}, 0),
        ("kafka_consumergroup_lag_sum", lag, 7),
        ("kafka_consumergroup_lag", lag | {"partition": "0"}, 7),
        ("kafka_consumergroup_lag", lag | {"partition": "1"}, -1),
    ]
    expected = {
        series(name, labels): {series(name, targets.shared | labels): value for targets in clusters}
        for name, labels, value in exact
    }
    expected["kafka_brokers"] = {
        series("kafka_brokers", targets.shared): count
        for targets, count in zip(clusters, (3, 2), strict=True)
    }
    own = "topic, partition, consumergroup, request, version, error"
    healthy = clusters[0]
    for name in (rule["record"] for rule in RULES):
        is_of_cluster = re.match("kafka_(brokers|topic_|consumergroup_)", name)
        owners = (
            [healthy.shared] if is_of_cluster else [healthy.of_node(node) for node in (1, 2, 3)]
        )
        found = f"group without ({own}) ({series(name, identity(healthy))})"
        if name.startswith("kafka_network_requestmetrics"):  # a node may have served no request
            found += f" or group without ({own}) ({series('ottla_node_ready', identity(healthy))})"
        expected[found] = {series("", labels): 1 for labels in owners}
    check(tmp_path, clusters, stored(clusters, pages), expected)


def test_a_series_continues_while_its_leader_or_coordinator_changes(tmp_path, clusters) -> None:
    """No node reports at minute 3."""
    targets = clusters[0]
    partition = {"topic": "t", "partition": "0"}
    sources = {
        "ottla_partition_replicas": (partition, 3),
        "ottla_partition_in_sync_replicas": (partition, 2),
        "ottla_partition_high_watermark": (partition, 9),
        "ottla_partition_log_start_offset": (partition, 1),
        "ottla_group_partition_lag_offsets": (partition | {"group": "g"}, 4),
        "ottla_group_lag_offsets": ({"topic": "t", "group": "g"}, 4),
    }
    inputs = {}
    for name, (labels, value) in sources.items():
        inputs[series(name, targets.attach(1, labels))] = f"{value}x2 stale"
        inputs[series(name, targets.attach(2, labels))] = f"_x4 {value}x2"
    names = [rule["record"] for rule in RULES]
    names = [name for name in names if re.match("kafka_(topic_|consumergroup_)", name)]
    expected: dict[str, Result] = {
        f"min(count_over_time({name}[5m30s]))": {"{}": 6} for name in names
    }
    check(tmp_path, clusters, inputs, expected)


def test_alerts_and_dashboards_show_only_the_cluster_that_has_the_fault(
    tmp_path, pages, clusters
) -> None:
    """The second cluster has lost a node. In the second check, it has no active controller."""
    healthy, degraded = clusters
    alerts = (
        "OttlaBrokerAbsent",
        "OttlaBrokerFenced",
        "OttlaControllerAbsent",
        "OttlaPartitionOffline",
        "OttlaPartitionUnderReplicated",
    )
    firing = f'group by (alertname, {", ".join(CLUSTER_LABELS)}) (ALERTS{{alertstate="firing"}})'
    expected: dict[str, Result] = {
        firing: {series("", identity(degraded) | {"alertname": name}): 1 for name in alerts}
    }
    for targets, values in ((healthy, (3, 1, 0)), (degraded, (2, 1, 1))):
        panels = dict(queries(**identity(targets)))
        titles = ("Brokers", "Active controllers", "Offline partitions")
        for title, value in zip(titles, values, strict=True):
            expected[panels[f"cluster: {title}"]] = {"{}": value}
    check(tmp_path, clusters, stored(clusters, pages), expected)

    standbys = [
        replace(sample, value=0) if sample.name == "ottla_controller_active" else sample
        for sample in pages[0]
    ]
    missing = series("", identity(degraded) | {"alertname": "OttlaNoActiveController"})
    check(tmp_path, clusters, stored(clusters, (pages[0], standbys)), {firing: {missing: 1}})


def test_a_move_a_failed_disk_and_a_lag_beyond_the_cap_have_kafkas_values(tmp_path) -> None:
    partition = '{instance="a",topic="t",partition="0"}'
    inputs = {
        f"ottla_partition_replicas{partition}": 4,
        f"ottla_partition_replication_factor{partition}": 3,
        f"ottla_partition_in_sync_replicas{partition}": 3,
        'ottla_group_lag_offsets{instance="a",group="g",topic="t"}': 8,
        'ottla_log_directory_online{instance="a",directory="/1"}': 1,
        'ottla_log_directory_online{instance="a",directory="/2"}': 0,
    }
    values = {
        "kafka_topic_partition_replicas": 4,
        "kafka_topic_partition_under_replicated_partition": 1,
        "kafka_cluster_partition_replicascount": 3,
        "kafka_cluster_partition_underreplicated": 0,
        "kafka_consumergroup_lag": 8,
        "kafka_log_logmanager_offlinelogdirectorycount": 1,
    }
    check(
        tmp_path,
        [Targets([])],
        {name: f"{value}x{MINUTES}" for name, value in inputs.items()},
        {f"sum({name})": {"{}": value} for name, value in values.items()},
    )
