"""Whole configurations of Kafka become Ottla's settings."""

from pathlib import Path

import pytest

from broker.api.security.settings import STANDARD_AUTHORIZER
from broker.server.settings.check import validate
from broker.server.settings.kafka.conversion import ConversionResult, convert
from broker.server.settings.kafka.report import kafka_file_error_message
from broker.server.settings.kafka.variables import properties_from_environment
from broker.server.settings.loading import load_node_settings
from ottla.core.errors import ConfigError
from ottla.core.text.properties import parse_properties

DEFAULTS = {"node.id": "1", "cluster.id": "AAAAAAAAAAAAAAAAAAAAAQ"}
MAP = "listener.security.protocol.map"
VOTERS = "controller.quorum.voters"
QUORUM = f"""
process.roles=broker,controller
listeners=PLAINTEXT://:19092,CONTROLLER://:9093
controller.listener.names=CONTROLLER
{VOTERS}=1@a:9093,2@b:9093,3@c:9093
"""
SASL = f"""
listeners=IN://127.0.0.1:7001,OUT://127.0.0.1:7002
{MAP}=IN:SASL_PLAINTEXT,OUT:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN
"""
TLS = "listeners=SSL://:9093\nssl.keystore.type=PEM\nssl.keystore.location=/node.pem\n"
ZOOKEEPER = "zookeeper.connect=zk:2181\noffsets.topic.replication.factor=1\n"
ONE_COPY_OF_OFFSETS = f"{QUORUM}offsets.topic.replication.factor=1\n{VOTERS}="
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def converted(text: str) -> ConversionResult:
    return convert(parse_properties(text), hostname="here", defaults=DEFAULTS)


def settings(text: str) -> dict[str, str]:
    result = converted(text)
    assert result.problems == ()
    return dict(result.settings)


def of_variables(**variables: str) -> ConversionResult:
    return convert(properties_from_environment(variables), hostname="here", defaults=DEFAULTS)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("log.retention.hours=24", "log.retention.ms=86400000"),
        ("log.retention.hours=-1", "log.retention.ms=-1"),
        ("log.retention.ms=-1\nlog.retention.hours=168", "log.retention.ms=-1"),
        ("log.retention.hours=0\nlog.retention.minutes=10", "log.retention.ms=600000"),
        ("max.connections=9\nmax.connections.per.ip=5", "max.connections=9"),
        (QUORUM + "controller.listener.names=", "listeners=PLAINTEXT://:19092"),
        ("log.cleanup.policy=", "log.cleanup.policy="),
        ("log.flush.scheduler.interval.ms=50", "log.flush.interval.ms=50"),
        ("log.message.timestamp.difference.max.ms=9", "log.message.timestamp.before.max.ms=9"),
        ("broker.heartbeat.interval.ms=2000", "broker.session.timeout.ms=9000"),
        ("log.dir=/a\nlog.dirs=/b/,/c", "metadata.log.dir=/b-metadata"),
        ("host.name=10.0.0.1\nport=7", "listeners=PLAINTEXT://10.0.0.1:7"),
        ("broker.id=0", "advertised.listeners=PLAINTEXT://here:9092"),
        ("listeners=PLAINTEXT://[::1]:7", "listeners=PLAINTEXT://[::1]:7"),
        (f"listeners=a-b://:7\n{MAP}=A-B:PLAINTEXT", "listeners=A_B://:7"),
        (SASL, "advertised.listeners=IN://127.0.0.1:7001,OUT://127.0.0.1:7002"),
        (SASL, f"{MAP}=IN:SASL_PLAINTEXT,OUT:SASL_PLAINTEXT"),
        (SASL + "sasl.enabled.mechanisms=GSSAPI,PLAIN", "sasl.enabled.mechanisms=PLAIN"),
        (
            SASL + "listener.name.in.plain.connections.max.reauth.ms=5",
            "listener.name.in.connections.max.reauth.ms=5",
        ),
        ("socket.send.buffer.bytes=1048576", "socket.send.buffer.bytes=1048576"),
        (
            TLS + "ssl.client.auth=required\nssl.ca.location=/all.pem\n"
            "listener.name.ssl.ssl.truststore.location=/few.jks",
            "listener.name.ssl.ssl.ca.location=/few.jks",
        ),
        (TLS, "ssl.key.location=/node.pem"),
        (
            "authorizer.class.name=kafka.security.authorizer.AclAuthorizer",
            f"authorizer.class.name={STANDARD_AUTHORIZER}",
        ),
        (
            f"authorizer.class.name={STANDARD_AUTHORIZER}\nallow.everyone.if.no.acl.found=yes",
            "allow.everyone.if.no.acl.found=false",
        ),
        (ZOOKEEPER, "internal.listener=127.0.0.1:9093"),
        (ZOOKEEPER + f"broker.id=4\n{VOTERS}=1@a:9093", "process.roles=broker"),
        (QUORUM + f"{VOTERS}=1@a:9093", "internal.listener=0.0.0.0:9093"),
        (QUORUM + f"{VOTERS}=1@a:9093\n{MAP}=CONTROLLER:SSL", "internal.listener=127.0.0.1:9093"),
        (QUORUM + f"{MAP}=CONTROLLER:SSL\nallow.plaintext=true", "raft.listener=0.0.0.0:9593"),
        (
            QUORUM
            + "internal.listener=a:1\nraft.listener=a:9093\n"
            + "controller.quorum.bootstrap.servers=a:1",
            f"{VOTERS}=1@a:9093,2@b:9093,3@c:9093",
        ),
    ],
)
def test_a_setting_keeps_the_meaning_that_it_has_in_kafka(text: str, expected: str) -> None:
    name, value = expected.split("=")
    assert settings(text)[name] == value


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("log.retention.hours=8760 # a year", "must be a whole number"),
        ("log.retention.hours=0", "deletes every record"),
        ("node.id=1\nbroker.id=2", "differ"),
        ("delegation.token.secret.key=${file:/keys:token}", "placeholder"),
        ("authorizer.class.name=com.example.Rules", "ottla acl"),
        ("create.topic.policy.class.name=com.example.Rules", "if you accept"),
        ("max.connection.creation.rate=5", "if you accept"),
        ("listeners=SSL://9093", "expected NAME://host:port"),
        ("listeners=SASL_PLAINTEXT://:9092", "offers GSSAPI"),
        (SASL + "listener.name.in.plain.sasl.server.callback.handler.class=a.Ldap", "of Java"),
        (SASL + f'listener.name.in.plain.sasl.jaas.config={PLAIN} user_a="b";', "different users"),
        (
            SASL
            + "sasl.enabled.mechanisms=PLAIN\nlistener.name.in.sasl.enabled.mechanisms=OAUTHBEARER",
            "jwks",
        ),
        (TLS + "ssl.keystore.type=PKCS11", "JKS, PKCS12 or PEM"),
        (TLS + "ssl.client.auth=REQUIRED", "set ssl.ca.location"),
        (
            TLS + "ssl.client.auth=required\nssl.ca.location=/all.pem\n"
            "listener.name.ssl.ssl.truststore.certificates=inline",
            "set listener.name.ssl.ssl.ca.location",
        ),
        (QUORUM + f"{MAP}=CONTROLLER:SASL_PLAINTEXT", "need certificates"),
        (QUORUM + "node.id=4", "lacks this controller"),
        (QUORUM + "node.id=4\nprocess.roles=broker\nmin.insync.replicas=2", "every controller"),
        (QUORUM + f"{VOTERS}=\ncontroller.quorum.bootstrap.servers=here:9093,b:9093", "several"),
        (QUORUM + f"{VOTERS}=\ncontroller.quorum.bootstrap.servers=b:9093", "several"),
        (ZOOKEEPER + "broker.id=2", "several"),
        (ZOOKEEPER + "default.replication.factor=2", "several"),
        ("zookeeper.connect=zk:2181\nadvertised.host.name=kafka-2", "several"),
        ("zookeeper.connect=zk1:2181,zk2:2181", "several"),
        (ZOOKEEPER + "offsets.topic.replication.factor=3", "several"),
    ],
)
def test_what_would_be_wrong_or_less_safe_is_exactly_one_problem(text: str, problem: str) -> None:
    (found,) = converted(text).problems
    assert problem in found


def test_all_problems_are_reported_at_once() -> None:
    text = TLS + "ssl.keystore.type=PKCS11\nnum.partitions=0\nlog.roll.hours=x\nsuper.users=admin\n"
    assert len(converted(text + "group.max.session.timeout.ms=1").problems) == 5


def test_the_nodes_of_a_quorum_name_the_same_controllers() -> None:
    roles = {1: "broker,controller", 2: "controller", 3: "controller", 4: "broker"}
    nodes = [settings(f"{QUORUM}node.id={one}\nprocess.roles={roles[one]}") for one in roles]
    assert {one[VOTERS] for one in nodes[:3]} == {"1@a:9593,2@b:9593,3@c:9593"}
    assert {one["controller.quorum.bootstrap.servers"] for one in nodes} == {"a:9093,b:9093,c:9093"}
    advertised = [one["advertised.internal.listener"] for one in nodes]
    assert advertised == ["a:9093", "b:9093", "c:9093", "here:19592"]


def test_a_file_for_zookeeper_never_becomes_a_lone_node_unasked() -> None:
    assert "may be one of several" in kafka_file_error_message(
        ZOOKEEPER + "broker.id=1", "file", "here"
    )


def test_a_cluster_id_that_is_no_uuid_becomes_the_same_one_on_every_node() -> None:
    first, again, other = (settings(f"cluster.id={one}")["cluster.id"] for one in "aab")
    assert first == again != other


def test_users_come_from_the_plain_module_of_a_jaas_text() -> None:
    modules = f'a.ScramLoginModule required user_x="y"; {PLAIN} user_ann="a;b" user_bo=c; '
    assert converted(f"{SASL}sasl.jaas.config={modules}").users == {"ann": "a;b", "bo": "c"}


def test_the_report_has_no_secret_and_no_node_starts_without_them(tmp_path: Path) -> None:
    text = f"""{SASL}node.id=1
delegation.token.master.key=hunter2
sasl.jaas.config={PLAIN} user_a="hunter2";
sasl.oauthbearer.jwks.endpoint.url=https://me:hunter2@login.example/keys
ssl.keystore.key=-----BEGIN PRIVATE KEY-----
MIIhunter2
remote.log.storage.system.enable=true
"""
    printed = kafka_file_error_message(text, "file", "here")
    assert "hunter2" not in printed + repr(converted(text))
    assert "set ottla.archive.url" in printed
    (tmp_path / "node.toml").write_text("\n".join(printed.splitlines()[1:-1]))
    with pytest.raises(ConfigError, match="solve what the comments above"):
        load_node_settings(str(tmp_path / "node.toml"), {})


def test_properties_that_happen_to_be_toml_are_converted(tmp_path: Path) -> None:
    (tmp_path / "a.properties").write_text("# Kafka's\nnode.id=1\nlog.retention.hours=1")
    with pytest.raises(ConfigError, match=r"\nlog.retention.ms = 3600000\n"):
        load_node_settings(str(tmp_path / "a.properties"), {})


@pytest.mark.parametrize("setting", ["log.dirs", "metadata.log.dir"])
def test_a_folder_with_kafkas_data_leads_to_the_restore(tmp_path: Path, setting: str) -> None:
    (tmp_path / "__cluster_metadata-0").mkdir()
    node = load_node_settings("", converted(f"{setting}={tmp_path}").environment()).settings
    with pytest.raises(ConfigError, match=f"ottla restore --from-kafka {tmp_path}"):
        validate(node)
    (tmp_path / "stop.mark").touch()  # Ottla has used the folder since
    validate(node)


def test_variables_of_the_jvm_and_of_kubernetes_are_no_properties() -> None:
    names = ("KAFKA_OPTS", "KAFKA_HEAP_OPTS", "KAFKA_SERVICE_HOST", "KAFKA_PORT_9092_TCP_PORT")
    assert (
        properties_from_environment(
            dict.fromkeys(names, "1") | {"KAFKA_PORT": "tcp://10.0.0.1:9092"}
        )
        == {}
    )


@pytest.mark.parametrize("spelling", ["SASL_PLAINTEXT", "SASL__PLAINTEXT", "SASL___PLAINTEXT"])
def test_a_variable_finds_a_listener_whose_name_has_an_underscore(spelling: str) -> None:
    result = of_variables(
        KAFKA_ADVERTISED_LISTENERS='"SASL_PLAINTEXT://kafka:9092"',
        **{f"KAFKA_LISTENER_NAME_{spelling}_SASL_ENABLED_MECHANISMS": "PLAIN"},
    )
    (listener,) = load_node_settings("", result.environment()).settings.client_listeners()
    assert (str(listener.bound.address), listener.sasl.mechanisms) == ("0.0.0.0:9092", ("PLAIN",))


def test_bitnamis_users_and_its_demand_for_client_certificates_are_kept() -> None:
    result = of_variables(
        KAFKA_CFG_LISTENERS="A://:1,B://:2",
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP="A:SSL,B:SASL_SSL",
        KAFKA_TLS_TYPE="PEM",
        KAFKA_CLIENT_USERS="ann,bo",
        KAFKA_CLIENT_PASSWORDS="a;b",
    )
    assert (result.problems, result.users) == ((), {"ann": "a", "bo": "b"})
    assert result.settings["ssl.client.auth"] == "required"
    assert "allow.plaintext" not in result.settings


@pytest.mark.parametrize(
    "variables",
    [
        {"KAFKA_CFG_NODE_ID": "1", "KAFKA_LOG_RETENTION_MS": "1"},
        {"KAFKA_NODE_ID": "1", "KAFKA_CFG_LOG_RETENTION_HOURS": "1"},
        {"KAFKA_NUM_PARTITIONS": "1", "KAFKA_CFG_NUM_PARTITIONS": "2"},
        {"KAFKA_NODE_ID_COMMAND": "hostname"},
        {"KAFKA_OPTS": "-Dcom.sun.net.ssl.checkRevocation=true"},
    ],
)
def test_a_variable_whose_effect_cannot_be_kept_is_a_problem(variables: dict[str, str]) -> None:
    assert len(of_variables(**variables).problems) == 1


def test_several_settings_in_one_variable_are_refused_without_their_values():
    (problem,) = of_variables(KAFKA_CFG="ssl.key.password=secret\nlog.retention.ms=-1").problems
    assert problem.startswith("KAFKA_CFG: Ottla reads one setting from each variable")
    assert "secret" not in problem


def test_harmless_settings_in_one_variable_are_only_reported():
    result = of_variables(KAFKA_CFG="num.io.threads=2\nnum.partitions=3")
    assert result.problems == ()
    assert any(note.startswith("KAFKA_CFG: ") for note in result.notes)


def test_an_overridden_setting_names_the_one_that_the_file_has():
    result = converted("log.retention.hours=1\nlog.retention.minutes=10")
    assert "log.retention.minutes takes precedence" in result.unused[0]


def test_the_socket_buffers_of_kafkas_example_file_are_left_out():
    found = settings("socket.send.buffer.bytes=102400\nsocket.receive.buffer.bytes=102400")
    assert not [name for name in found if name.startswith("socket.")]


def test_the_password_of_a_store_that_no_listener_reads_is_left_out():
    assert "ssl.truststore.password" not in settings(TLS + "ssl.truststore.password=${file:/a:b}")


@pytest.mark.parametrize("line_end", [" \\\n  ", "\\\r\n\\ ", " \\ ", "\n", " \\ \n"])
def test_every_variable_may_have_several_lines(line_end):
    result = of_variables(
        KAFKA_ADVERTISED_LISTENERS=f"A://here:1,{line_end}B://here:2",
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=f"A:SASL_PLAINTEXT,{line_end}B:PLAINTEXT",
        KAFKA_SASL_ENABLED_MECHANISMS=f"SCRAM-SHA-256,{line_end}PLAIN",
        KAFKA_LISTENER_NAME_A_PLAIN_SASL_JAAS_CONFIG=line_end.join(
            [PLAIN, 'user_ann="one"', r"user_bo=\"two\";", ""]
        ),
    )
    assert (result.problems, result.users) == ((), {"ann": "one", "bo": "two"})


@pytest.mark.parametrize("value", [r"RULE:^CN=(\\w+)$/$1/", "a\\\\", "a\\\\\\\n b", r"\u00e4"])
def test_a_variable_has_the_escapes_of_a_properties_file(value):
    assert properties_from_environment({"KAFKA_A_B": value}) == parse_properties(f"a.b={value}")


def test_bitnamis_stores_are_found_by_their_usual_names():
    found = of_variables(KAFKA_CFG_LISTENERS="SSL://:1", KAFKA_CERTIFICATE_PASSWORD="pw").settings
    assert found["ssl.key.location"].endswith("/certs/kafka.keystore.jks")
    assert found["ssl.ca.location"].endswith("/certs/kafka.truststore.jks")
    assert found["ssl.keystore.password"] == found["ssl.truststore.password"] == "pw"


@pytest.mark.parametrize(
    "text",
    [
        "",
        "log.retention.hours=24",
        ZOOKEEPER,
        "zookeeper.connect=zk:2181\nadvertised.host.name=kafka",
        ONE_COPY_OF_OFFSETS + "1@localhost:9093",
    ],
)
def test_a_cluster_of_one_node_has_internal_topics_with_one_replica(text: str) -> None:
    found = settings(text)
    assert found["offsets.topic.replication.factor"] == "1"
    assert found["transaction.state.log.replication.factor"] == "1"
    assert found["internal.listener"].startswith("127.0.0.1:")
    assert any("these settings are 1" in note for note in converted(text).notes)


@pytest.mark.parametrize(
    "text",
    [
        QUORUM,
        f"{QUORUM}{VOTERS}=1@here:9093",
        f"{QUORUM}{VOTERS}=1@localhost:9093",
        f"{QUORUM}{VOTERS}=\ncontroller.quorum.bootstrap.servers=here:9093",
        ONE_COPY_OF_OFFSETS + "1@here:9093",
        ONE_COPY_OF_OFFSETS + "1@localhost:9093\ndefault.replication.factor=2",
        "min.insync.replicas=2",
        "transaction.state.log.min.isr=2",
    ],
)
def test_a_node_that_may_expect_other_brokers_keeps_three_replicas(text: str) -> None:
    added = settings(text).keys() - parse_properties(text).keys()
    assert not [name for name in added if name.endswith("replication.factor")]
