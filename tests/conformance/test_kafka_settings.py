"""Every setting of Apache Kafka's topics and groups is known here, with its type and default.

These settings, and those that brokers share with Kafka, admit what Kafka's admit.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping

import pytest

from broker.server.settings import NodeSettings
from broker.settings.declared import declared_settings
from broker.settings.loading import load
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.config_spec import ConfigSpec
from ottla.core.configs.group_configs import GROUP_CONFIGS, STREAMS_ASSIGNOR_NAME
from ottla.core.configs.topic_configs import SCHEMA_CONFIGS, TOPIC_CONFIGS
from ottla.core.errors import ConfigError
from ottla.testing import Cluster
from storage.process.setting_fields import environment_name
from tests.support.broker.node_settings import CLUSTER_ID
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.kafka.apache_kafka import documented_settings, java
from tests.support.paths import ROOT


@pytest.mark.parametrize(
    ("source", "configs"),
    [
        ("org.apache.kafka.storage.internals.log.LogConfig", TOPIC_CONFIGS),
        ("org.apache.kafka.coordinator.group.GroupConfig", GROUP_CONFIGS),
    ],
)
def test_settings_have_kafkas_names_types_and_defaults(
    source: str, configs: Mapping[str, ConfigSpec]
) -> None:
    documented = documented_settings(source)
    if documented.get(STREAMS_ASSIGNOR_NAME) == ("string", "null"):
        # Null selects the first assignor of the broker, and Ottla reports its name.
        documented[STREAMS_ASSIGNOR_NAME] = ("string", "sticky")
    if configs is GROUP_CONFIGS:  # safer defaults
        documented["share.isolation.level"] = ("string", "read_committed")
        documented["errors.deadletterqueue.copy.record.enable"] = ("boolean", "true")
    if configs is TOPIC_CONFIGS:
        documented["ottla.deletion.protection"] = ("boolean", "false")  # Ottla's own
        documented["ottla.backup.enable"] = ("boolean", "true")
        documented["ottla.retention.basis"] = ("string", "arrival")
        for config in SCHEMA_CONFIGS:
            documented[config.name] = (config.config_type.name.lower(), config.default)
    assert {
        name: (config.config_type.name.lower(), config.default) for name, config in configs.items()
    } == documented
    assert not [name for name, config in configs.items() if config.fault(config.default)]


@pytest.fixture(scope="module")
def admitted() -> list[list[str]]:
    """Kind, name and value, for values at the edges of Kafka's ranges."""
    program = java(str(ROOT / "tests/conformance/kafka/Admitted.java"))
    output = subprocess.check_output(program, text=True, timeout=300)
    return [line.split("\t") for line in output.splitlines()]


def is_out_of_range(config: ConfigSpec | None, value: str) -> bool:
    if config is None or config.allowed.startswith("Kafka's default"):
        return False
    return config.fault(config.canonical(value)) is not None


def is_refused(kind: str, name: str, value: str) -> bool:
    """Whether Ottla implements the setting, but not with this value."""
    if kind != "broker":
        return is_out_of_range(
            (TOPIC_CONFIGS if kind == "topic" else GROUP_CONFIGS).get(name), value
        )
    if name not in declared_settings(NodeSettings):
        return False
    required = {"OTTLA_NODE_ID": "1", "OTTLA_CLUSTER_ID": CLUSTER_ID}
    try:
        load(NodeSettings, environment=required | {environment_name(name): value})
    except ConfigError:
        return True
    return False


def is_among(value: int, phrases: str) -> bool:
    """`phrases` are like "0, below -1, above 9"."""
    return any(
        {"below ": value < int(bound), "above ": value > int(bound), "": value == int(bound)}[word]
        for word, bound in re.findall(r"(below |above |)(-?\d+)", phrases)
    )


def test_ranges_admit_what_kafkas_admit_unless_the_manual_says_why(admitted) -> None:
    page = (ROOT / "docs/reference/differences.md").read_text("utf-8")
    section = page.partition("## Ranges that are narrower")[2].partition("\n## ")[0]
    narrower = {
        name: phrases
        for names, phrases in re.findall(r"(?m)^\| (`.*?) \| (.*?) \| \w", section)
        for name in re.findall(r"`(.*?)`", names)
    }
    refused = {(name, value) for kind, name, value in admitted if is_refused(kind, name, value)}
    refused |= {
        (name, value)
        for kind, name, value in admitted
        if kind == "broker" and is_out_of_range(RUN_TIME_BROKER_CONFIGS.get(name), value)
    }
    assert refused == {
        (name, value)
        for _, name, value in admitted
        if name in narrower and is_among(int(value), narrower[name])
    }
    assert {name for name, _ in refused} == narrower.keys()


NEEDED = {
    min: r"message\.max|receive\.size|request\.max|timeout\.ms|expiration\.ms|per\.ip"
    r"|max\.connections$|log\.segment\.bytes|timestamp|heartbeat",
    max: r"partitions$|replication\.factor|\.min\..*(ms|limit|locks)$|rebalance\.delay|heartbeat",
}
"""At this edge, these settings are meant to refuse the client, or contradict another setting."""


@pytest.mark.parametrize("edge", [min, max])
def test_a_broker_serves_with_its_settings_at_the_edges(admitted, edge) -> None:
    settings: dict[str, int] = {}
    for kind, name, value in admitted:
        is_number = kind == "broker" and re.fullmatch(r"-?\d+", value)
        is_free = name in declared_settings(NodeSettings) and not re.search(NEEDED[edge], name)
        if is_number and is_free and name != "node.id" and not is_refused(kind, name, value):
            settings[name] = edge(int(value), settings.get(name, int(value)))
    assert len(settings) > 70
    with Cluster(1, secure=True, settings=settings) as cluster:
        check_group_and_transaction(cluster.client_config)
        assert cluster.stop(1)
        assert "Traceback" not in cluster.log(1)
