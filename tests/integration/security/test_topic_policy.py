"""The topic policy in a cluster with real processes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

import pytest

from ottla.client import Admin, Producer
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.model import NewTopic
from ottla.core.configs.config_changes import ConfigChange, ConfigOperation
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import Acl, AclPermission, Operation, PatternType, ResourceType
from ottla.protocol.calls.moves import Goal
from ottla.testing import Cluster
from tests.support.http import web

FACTOR_MIN = "ottla.topic.policy.min.replication.factor"
ADMIN_SETTINGS = "ottla.topic.policy.admin.settings"
BACKUP = "ottla.backup.enable"
TEAM = ("team", "secret-of-team")
SETTINGS = {
    "default.replication.factor": 1,
    "offsets.topic.replication.factor": 1,
    "ottla.topic.undelete.ms": 3_600_000,
}
POLICY = {FACTOR_MIN: "2", ADMIN_SETTINGS: f"{BACKUP},retention.ms,cleanup.policy"}


def setting(name: str, value: str) -> ConfigChange:
    return ConfigChange(name, ConfigOperation.SET, value)


@contextmanager
def refused(text: str) -> Iterator[None]:
    with pytest.raises(ProtocolError, match=text) as raised:
        yield
    assert raised.value.code is ErrorCode.POLICY_VIOLATION


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """A cluster with the policy, and with topics that are older and have one replica."""
    with Cluster(2, secure=True, settings=SETTINGS) as cluster:
        with Admin(cluster.bootstrap, security=cluster.security) as admin:
            admin.set_password(*TEAM)
            resource = ResourceType.TOPIC, PatternType.PREFIXED, "team-"
            admin.create_acls(
                [Acl(*resource, "User:team", "*", Operation.ALL, AclPermission.ALLOW)]
            )
            for name in ("team-old", "team-deleted"):
                admin.create_topic(name, 1, 1, {BACKUP: "false"})
            changes = [setting(name, value) for name, value in POLICY.items()]
            admin.alter_configs(ConfigResource(ResourceKind.BROKER, ""), changes)
        yield cluster


@pytest.fixture
def admin(cluster: Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap, security=cluster.security) as admin:
        yield admin


@pytest.fixture
def team(cluster: Cluster) -> Iterator[Admin]:
    identity = replace(cluster.security, user=TEAM[0], password=TEAM[1])
    with Admin(cluster.bootstrap, security=identity) as team:
        yield team


@pytest.mark.parametrize("validate_only", [False, True])
def test_nobody_creates_a_topic_with_too_few_replicas(admin, team, validate_only) -> None:
    for client in (admin, team):
        for topic in (NewTopic("team-few", 1, 1), NewTopic("team-few", assignments={0: (1,)})):
            with refused(FACTOR_MIN):
                client.create_topics([topic], validate_only=validate_only)
    assert "team-few" not in [topic.name for topic in admin.list_topics()]


def test_only_an_administrator_turns_the_backup_off(admin, team) -> None:
    with refused(BACKUP):
        team.create_topic("team-scratch", 1, 2, {BACKUP: "false"})
    team.create_topic("team-scratch", 1, 2, {BACKUP: "true", "segment.ms": "60000"})
    topic = ConfigResource(ResourceKind.TOPIC, "team-scratch")
    with refused(BACKUP):
        team.alter_configs(topic, [setting(BACKUP, "false")])
    admin.alter_configs(topic, [setting(BACKUP, "false")])
    team.alter_configs(topic, [setting(BACKUP, "false"), setting("segment.ms", "70000")])
    entries = team.describe_configs(topic, [BACKUP, "segment.ms"])
    assert [entry.value for entry in entries] == ["false", "70000"]


def test_a_topic_that_names_no_factor_gets_enough_replicas(cluster, admin, team) -> None:
    assert team.create_topic("team-default", 1).replication_factor == 2
    with Producer(cluster.bootstrap, security=cluster.security) as producer:
        producer.send("automatic.dlt", b"letter")
    assert len(admin.describe_topic("automatic.dlt").partitions[0].replicas) == 2


def test_an_older_topic_can_be_declared_again_grow_and_be_undeleted(team) -> None:
    with pytest.raises(ProtocolError) as raised:
        team.create_topic("team-old", 1, 1, {BACKUP: "false"})
    assert raised.value.code is ErrorCode.TOPIC_ALREADY_EXISTS
    team.create_partitions("team-old", 2)
    team.delete_topic("team-deleted")
    (deleted,) = team.list_deleted_topics()
    assert team.undelete_topic(deleted).replication_factor == 1


def test_no_kind_of_reassignment_leaves_too_few_replicas(admin) -> None:
    admin.create_topic("moved", 1, 2)
    with refused(FACTOR_MIN):
        admin.alter_reassignments({("moved", 0): [1]})
    with refused(FACTOR_MIN):
        admin.reassign({("moved", 0): [1]}, validate_only=True)
    with refused(FACTOR_MIN):
        admin.set_goals([Goal("factor", topic="moved", replication_factor=1)])


def test_the_cluster_creates_its_own_topics_as_before(cluster, admin) -> None:
    admin.set_offsets("billing", {("team-old", 0): 0})
    assert len(admin.describe_topic("__consumer_offsets").partitions[0].replicas) == 1
    with web.client(cluster, auth=(cluster.security.user, cluster.security.password)) as http:
        schema = {"schema": '"string"'}
        assert http.post("/subjects/orders-value/versions", json=schema).is_success


def test_the_http_api_reports_a_refusal_with_its_reason(cluster) -> None:
    with web.client(cluster, auth=TEAM) as http:
        for response, reason in (
            (http.post("/v1/topics", json={"name": "team-a", "replication_factor": 1}), FACTOR_MIN),
            (http.patch("/v1/topics/team-old", json={"settings": {BACKUP: None}}), BACKUP),
        ):
            assert (response.status_code, response.json()["code"]) == (422, "POLICY_VIOLATION")
            assert reason in response.json()["detail"]
