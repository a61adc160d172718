"""Before a level is finalized, this version decides every metadata command as released ones do.

Two sources of commands: the settings, quotas and features that clients may ask for, right and
wrong, and the random life of a cluster from tests/property.
"""

import itertools

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.stateful import run_state_machine_as_test

from controller.decisions.commands import apply
from controller.decisions.features import FEATURES
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import encode_snapshot
from controller.metadata.state import ClusterState
from ottla.core.configs.broker_configs import RUN_TIME_BROKER_CONFIGS
from ottla.core.configs.group_configs import GROUP_CONFIGS
from ottla.core.configs.topic_configs import TOPIC_CONFIGS
from tests.property import cluster_state_machine
from tests.upgrade.decide import COMMAND, SNAPSHOT
from tests.upgrade.decisions import Commands, differences
from tests.upgrade.releases import LEVELS, PRESENT, RELEASES, released

# Level 0 is a cluster that the first release created, and that nobody has finalized since.
pytestmark = pytest.mark.parametrize(
    ("release", "level"),
    [(release, 0) for release in RELEASES] + [(one, LEVELS[one]) for one in RELEASES[1:]],
)

NODES = (1, 2, 3)
VALUES = (
    *(
        "",
        " ",
        "-1",
        "0",
        "1",
        " 5 ",
        "+5",
        "05",
        "1.0",
        "1e3",
        "50000",
        "2147483648",
        "x" * 40_000,
    ),
    *("true", "TRUE", "no", "delete", "Delete", "compact,delete", "delete , compact", "delete,"),
    *("*", "0:1", "0:1,0:1", "none", "gzip", "producer", "CreateTime", "LogAppendTime"),
)
SETTINGS = {
    ("topic", "orders"): {*TOPIC_CONFIGS, "unknown", ""},
    ("broker", ""): {*RUN_TIME_BROKER_CONFIGS, "unknown"},
    ("broker", "1"): {*RUN_TIME_BROKER_CONFIGS},
    ("group", "billing"): {*GROUP_CONFIGS, "unknown"},
    ("client-metrics", "all"): {"interval.ms", "metrics", "match", "unknown"},
}
QUOTAS = (
    *("producer_byte_rate", "consumer_byte_rate", "request_percentage"),
    *("controller_mutation_rate", "connection_creation_rate", "unknown"),
)


class Log(Commands):
    """Commands one after the other, of one controller."""

    def add(self, **kind):
        command = pb.Command(controller_epoch=1, **kind)
        self.apply(len(self.frames) + 1, 1, command.SerializeToString())


def cluster(level):
    """Three brokers and a topic."""
    log = Log()
    log.restore(b"")
    log.add(
        activate_controller=pb.ActivateController(
            controller_id=1,
            cluster_id="a" * 22,
            default_min_insync_replicas=2,
            level_of_new_cluster=level,
        )
    )
    for node in NODES:
        broker = {"broker_id": node, "broker_epoch": len(log.frames) + 1}
        registration = pb.RegisterBroker(
            broker_id=node,
            incarnation_id=bytes([node] * 16),
            cluster_id="a" * 22,
            directories=[
                pb.DirectoryReport(directory_id=bytes([node] * 16), stop_state=pb.STOP_STATE_CLEAN)
            ],
        )
        log.add(register_broker=registration)
        log.add(unfence_broker=pb.UnfenceBroker(**broker))
    log.add(create_topics=topic("orders"))
    return log


def topic(name, count=3, factor=3, **configs):
    identifier = name.encode()[:16].ljust(16)
    wanted = pb.NewTopic(
        name=name, partition_count=count, replication_factor=factor, topic_id=identifier
    )
    wanted.configs.update({key.replace("_", "."): value for key, value in configs.items()})
    return pb.CreateTopics(topics=[wanted], default_partition_count=1, default_replication_factor=3)


def asked_by_clients(level):
    log = cluster(level)
    for (kind, name), keys in SETTINGS.items():
        for key, value, operation in itertools.product(sorted(keys), (*VALUES, None), (0, 1, 2)):
            change = pb.ConfigChange(key=key, value=value, operation=operation)
            log.add(
                alter_configs=pb.AlterConfigs(
                    resource_type=kind, resource_name=name, changes=[change]
                )
            )
    for number, (key, value) in enumerate(itertools.product(sorted(TOPIC_CONFIGS), VALUES)):
        wanted = topic(f"new-{number}", 1, 1)
        wanted.topics[0].configs[key] = value
        log.add(create_topics=wanted)
    for count, factor in itertools.product((-1, 0, 1, 10_001), (-1, 0, 1, 4)):
        log.add(create_topics=topic(f"of-{count}-{factor}", count, factor))
    for name in (
        "",
        ".",
        "..",
        "a" * 249,
        "a" * 250,
        "a b",
        "a.b",
        "a_b",
        "__consumer_offsets",
        "ü",
    ):
        log.add(create_topics=topic(name or "-"))
    for kinds, name, key, value in itertools.product(
        (("user",), ("client-id",), ("user", "client-id"), ("ip",), ("ip", "user"), ("role",), ()),
        ("somebody", "127.0.0.1", "", None),
        QUOTAS,
        (None, 1.0, 0.5, 0.0, -1.0, float("inf"), float("nan")),
    ):
        alteration = pb.QuotaAlteration(
            entity=[pb.QuotaEntityPart(type=kind, name=name) for kind in kinds],
            changes=[pb.QuotaChange(key=key, value=value)],
        )
        log.add(alter_quotas=pb.AlterQuotas(entities=[alteration]))
    for name, level, downgrade in itertools.product((*FEATURES, "x"), range(-1, 4), (False, True)):
        update = pb.FeatureUpdate(name=name, level=level, downgrade=downgrade)
        log.add(update_features=pb.UpdateFeatures(updates=[update]))
    return log


def test_what_clients_ask_for_is_decided_as_before(release, level):
    log = asked_by_clients(level)
    assert len(log.frames) > 10_000
    assert differences(log, released(release), PRESENT) == []


def test_a_released_version_goes_on_from_a_snapshot_of_this_one(release, level):
    state = ClusterState()
    log = asked_by_clients(level)
    for kind, index, data in log.frames:
        if kind == COMMAND:
            apply(state, index, pb.Command.FromString(data))
    after = cluster(level)
    after.frames[0] = (SNAPSHOT, 0, encode_snapshot(state, len(log.frames)))
    after.add(delete_topics=pb.DeleteTopics(topics=[pb.TopicName(name="orders")]))
    assert state.configs
    assert state.quotas
    assert differences(after, released(release), PRESENT) == []


def test_the_life_of_a_cluster_is_decided_as_before(release, level, monkeypatch):
    log = Commands()

    class Recorded(cluster_state_machine.ClusterMachine):
        LEVEL = level

        def __init__(self):
            super().__init__()
            log.restore(b"")

    def recorded(state, index, command):
        log.apply(index, 1, command.SerializeToString())
        return apply(state, index, command)

    monkeypatch.setattr(cluster_state_machine, "apply", recorded)
    run_state_machine_as_test(
        Recorded,
        settings=settings(
            max_examples=100,
            derandomize=True,
            database=None,
            deadline=None,
            suppress_health_check=list(HealthCheck),
        ),
    )
    assert len(log.frames) > 1_000
    assert differences(log, released(release), PRESENT) == []
