"""Settings of Apache Kafka that somebody gives to Ottla."""

import re
import tomllib
from pathlib import Path

import pytest

from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from broker.settings.declared import declared_settings
from broker.settings.kafka import explain_missing_kafka_setting
from ottla.core.errors import ConfigError

SERVER_PROPERTIES = """\
# A combined node, with the lines that Kafka's own file begins with
process.roles=broker,controller
node.id=7
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,\\
    PLAINTEXT:PLAINTEXT,SSL:SSL
num.network.threads=3
ssl.key.password=secret
log.dirs = /data/kafka
log.retention.hours: 168
log.cleanup.policy=shred
listener.name.plaintext.ssl.client.auth=none
zookeeper.connect=localhost:2181
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
principal.builder.class=com.example.Names
no.such.setting=1
"""


def comparison(tmp_path: Path, text: str = SERVER_PROPERTIES) -> str:
    file = tmp_path / "server.properties"
    file.write_text(text)
    with pytest.raises(ConfigError) as refused:
        load_node_settings(str(file), {})
    return str(refused.value)


def test_only_kafkas_default_retention_of_offsets_is_dropped(tmp_path: Path) -> None:
    default = comparison(tmp_path, SERVER_PROPERTIES + "offsets.retention.minutes=10080\n")
    assert "10080" not in default
    assert "offsets.retention.minutes has Kafka's default" in default
    chosen = comparison(tmp_path, SERVER_PROPERTIES + "offsets.retention.minutes=20160\n")
    assert "offsets.retention.minutes = 20160" in chosen


def test_kafkas_file_is_compared_setting_by_setting(tmp_path: Path) -> None:
    message = comparison(tmp_path)
    first, *lines, last = message.splitlines()
    assert "is a settings file of Apache Kafka" in first
    assert last.startswith("error: ")  # as every failure of ottla-server ends
    needless = lines.index("# Not needed in Ottla:")
    impossible = next(at for at, line in enumerate(lines) if line.startswith("# Problems"))
    assert "log.retention.ms = 604800000" in lines[:needless]
    assert 'listener.name.plaintext.ssl.client.auth = "none"' in lines[:needless]
    assert any("authorizer.class.name" in line for line in lines[:needless])
    for name in (
        "controller.listener.names",
        "num.network.threads",
        "zookeeper.connect",
        "no.such.setting",
    ):
        assert any(name in line for line in lines[needless:impossible]), name
    for name in ("log.cleanup.policy", "principal.builder.class"):
        assert any(name in line for line in lines[impossible:]), name
    assert "secret" not in message


def test_the_comparison_is_a_file_that_only_lacks_a_cluster_id(tmp_path: Path) -> None:
    solved = re.sub(r"(log.cleanup|principal.builder).*", "", SERVER_PROPERTIES)
    lines = comparison(tmp_path, solved).splitlines()[1:-1]
    file = tmp_path / "node.toml"
    file.write_text(
        "\n".join(lines).replace('cluster.id = ""', 'cluster.id = "AAAAAAAAAAAAAAAAAAAAAQ"')
    )
    settings = load_node_settings(str(file), {}).settings
    assert validate(settings) == []
    assert settings.addresses.listeners == ("PLAINTEXT://127.0.0.1:9092",)
    assert settings.node_id == 7
    assert settings.identity.log_dirs == ("/data/kafka",)


def test_the_file_is_recognised_by_what_only_kafka_has(tmp_path: Path) -> None:
    file = tmp_path / "settings"
    file.write_text("node.id=1\ncontroller.listener.names=CONTROLLER\n")
    with pytest.raises(ConfigError, match="is a settings file of Apache Kafka"):
        load_node_settings(str(file), {})
    file.write_text("node.id = 1\ncluster.id = quotes forgotten\n")
    with pytest.raises(ConfigError, match="is not valid TOML"):
        load_node_settings(str(file), {})


def test_a_setting_of_kafka_in_a_toml_file_is_explained(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('node.id = 1\nsasl.jaas.config = "x"\n')
    with pytest.raises(ConfigError, match=r"line 2: unknown .*loads no classes of Java") as why:
        load_node_settings(str(file), {})
    assert "settings file of Apache Kafka" not in str(why.value)


def test_a_value_for_one_mechanism_of_a_listener_is_explained(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text("listener.name.sasl_ssl.oauthbearer.connections.max.reauth.ms = 5\n")
    with pytest.raises(ConfigError, match="a listener has one value for all mechanisms"):
        load_node_settings(str(file), {})


def test_no_setting_of_ottla_is_explained_away() -> None:
    assert [
        name for name in declared_settings(NodeSettings) if explain_missing_kafka_setting(name)
    ] == []


@pytest.mark.parametrize(
    ("data", "rack"),
    [
        (rb"broker.rack=Z\u00fcrich\:1\=\#", "Zürich:1=#"),
        (rb"broker\.rack : \ud83d\ude00", "😀"),
        ("broker.rack Zürich".encode(), "Zürich"),
        (b"broker.rack=a\\\r\n   b", "ab"),
        (b"broker.rack=C\\:\\\\a\\\\\nnum.partitions=2", "C:\\a\\"),
        (b"# C:\\kafka\\\nbroker.rack=a", "a"),
        (b"broker.rack=01", "01"),
    ],
)
def test_kafkas_file_is_read_as_java_reads_it(tmp_path: Path, data: bytes, rack: str) -> None:
    file = tmp_path / "server.properties"
    file.write_bytes(b"listeners=PLAINTEXT\\://127.0.0.1\\:9092\n" + data)
    with pytest.raises(ConfigError) as refused:
        load_node_settings(str(file), {})
    converted = tomllib.loads("\n".join(str(refused.value).splitlines()[1:-1]))
    assert converted["listeners"] == "PLAINTEXT://127.0.0.1:9092"
    assert converted["broker"]["rack"] == rack


def test_a_nodes_file_and_variables_accept_units(tmp_path: Path) -> None:
    file = tmp_path / "node.toml"
    file.write_text('node.id = 1\ncluster.id = "x"\nlog.retention.ms = "7d"\n')
    lines = load_node_settings(str(file), {"OTTLA_LOG_SEGMENT_BYTES": "64MiB"}).describe()
    found = {line.split("  (")[0] for line in lines}
    assert {"log.retention.ms = 604800000", "log.segment.bytes = 67108864"} <= found
