"""A random configuration of Kafka is refused, or becomes a valid node that is as safe."""

import random
import tomllib

import pytest

from broker.ports.addresses import is_loopback
from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.server.settings.kafka.conversion import convert
from broker.server.settings.kafka.report import kafka_file_error_message
from broker.settings.loading import load
from ottla.core.errors import ConfigError
from ottla.core.text.properties import parse_properties

pytestmark = pytest.mark.slow

SECRET = "hunter2"
UNITS_MS = {
    "log.retention.ms": 1,
    "log.retention.minutes": 60_000,
    "log.retention.hours": 3_600_000,
}
KEPT = ("min.insync.replicas", "default.replication.factor", "log.flush.interval.messages")
OPTIONAL = {
    **dict.fromkeys(UNITS_MS, ("-1", "-5", "1", "8760")),
    **dict.fromkeys(KEPT, ("1", "2")),
    "authorizer.class.name": ("kafka.security.authorizer.AclAuthorizer",),
    "advertised.listeners": ("IN://a:1", "IN://localhost:1,OUT://:2"),
    "broker.heartbeat.interval.ms": ("100", "2000"),
    **dict.fromkeys(("max.connections", "max.connections.per.ip"), ("50",)),
    "broker.rack": ("'a'", r"a\nb"),
    "log.dirs": ("/nowhere/a", "/nowhere/a,/nowhere/b"),
    "ssl.key.password": (SECRET,),
    "sasl.jaas.config": (f'a.PlainLoginModule required user_a="{SECRET}";',),
    "zookeeper.connect": ("zk:2181",),
}
DAMAGE = ("", ",", "0", "²", "²@a:1", "9" * 30, "${X}", '"', r"a\nb = 1", r"\u0000", "~", "://:")


def configuration(source: random.Random) -> dict[str, str]:
    names, hosts = ("IN", "OUT", "CONTROLLER"), ("", "127.0.0.1", "10.0.0.1", "[::1]")
    protocols = source.choices(("PLAINTEXT", "SASL_PLAINTEXT", "SSL"), (12, 4, 1), k=3)
    return {
        "node.id": "1",
        "cluster.id": "shop",
        "process.roles": source.choice(("broker,controller", "broker", "controller")),
        "listeners": ",".join(
            f"{one}://{source.choice(hosts)}:{at}" for at, one in enumerate(names, 1)
        ),
        "listener.security.protocol.map": ",".join(map("{}:{}".format, names, protocols)),
        "controller.listener.names": "CONTROLLER",
        "inter.broker.listener.name": "IN",
        "controller.quorum.voters": source.choice(("1@a:3", "1@localhost:3", "1@a:3,2@b:3,3@c:3")),
        "sasl.enabled.mechanisms": "PLAIN",
    } | {name: source.choice(values) for name, values in OPTIONAL.items() if source.random() < 0.3}


def assert_as_safe(kafka: dict[str, str], node: NodeSettings) -> None:
    protocols = dict(one.split(":") for one in kafka["listener.security.protocol.map"].split(","))
    if node.identity.is_broker:
        assert list(node.addresses.listeners) == kafka["listeners"].split(",")[:2]
        for one in node.addresses.client_listeners():
            assert one.security_protocol == protocols[one.name]
    if node.identity.is_controller:
        assert len(node.addresses.voters()) == kafka["controller.quorum.voters"].count("@")
    if not is_loopback(node.addresses.internal().host):
        assert protocols["IN"] == protocols["CONTROLLER"] == "PLAINTEXT"
    assert node.access.has_authorizer == ("authorizer.class.name" in kafka)
    times = (str(max(int(kafka[one]) * ms, -1)) for one, ms in UNITS_MS.items() if one in kafka)
    assert node.control.topic_defaults.get("retention.ms") == next(times, None)


@pytest.mark.parametrize("seed", [1])
def test_the_output_is_valid_and_as_safe_as_its_source_or_refused(seed: int) -> None:
    source, accepted = random.Random(seed), 0
    for _ in range(60):
        kafka = configuration(source)
        if is_damaged := source.random() < 0.4:
            kafka[source.choice(list(kafka))] = source.choice(DAMAGE)
        text = "\n".join(map("=".join, source.sample(list(kafka.items()), len(kafka))))
        result = convert(parse_properties(text), hostname="here", guesses_lone_broker=False)
        file = "\n".join(kafka_file_error_message(text, "file", "here").splitlines()[1:-1])
        assert SECRET not in file
        assert tomllib.loads(file)
        if result.problems:
            with pytest.raises(ConfigError):
                validate(load(NodeSettings, text=file).settings)
            continue
        accepted += 1
        node = load(NodeSettings, text=file).settings
        validate(node)
        assert node == load(NodeSettings, environment=result.environment()).settings
        if not is_damaged:
            assert_as_safe(kafka, node)
            assert all(result.settings.get(name) == kafka.get(name) for name in KEPT)
    assert 10 <= accepted <= 50
