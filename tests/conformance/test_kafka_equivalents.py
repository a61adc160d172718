"""A translation that is called equivalent leaves the cluster as Kafka's own script does."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator

import pytest

from ottla.client.admin import Admin
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.security.acl_words import entries, parse_resource
from ottla.core.security.acls import Acl, AclFilter, AclPermission
from ottla.testing import Cluster
from tests.support.client import equivalents
from tests.support.client.command_line import ottla, run_in_process
from tests.support.client.habits import hinted_commands
from tests.support.kafka.apache_kafka import run_tool

CLASSES = {
    "kafka-acls.sh": "org.apache.kafka.tools.AclCommand",
    "kafka-topics.sh": "org.apache.kafka.tools.TopicCommand",
    "kafka-configs.sh": "org.apache.kafka.tools.ConfigCommand",
    "kafka-consumer-groups.sh": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
}
OPERATIONS = {
    "topic:pay": "all,read,write,describe,create,alter-configs",
    "topic:tax": "read,write",
    "topic:pay,tax": "read",
    "topic:*": "read",
    "group:pay": "read,describe",
    "transactional-id:pay": "write,describe",
    "cluster": "describe,create",
}
NEIGHBOURS = {
    entry
    for permission in (AclPermission.ALLOW, AclPermission.DENY)
    for principal in ("User:eve", "User:*", "User:CN=eve,O=shop")
    for resource, operations in OPERATIONS.items()
    for prefix in (False, True)
    for entry in entries(
        permission,
        principal,
        operations,
        [parse_resource(resource)],
        ["*", "10.0.0.7"],
        prefix=prefix,
    )
}
"""Each entry that a case removes, and those that differ from it in any field."""
numbers = itertools.count()


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    settings = {
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users": "User:ANONYMOUS",
    }
    with Cluster(brokers=1, settings=settings) as running:
        yield running


@pytest.fixture(scope="module")
def admin(cluster: Cluster) -> Iterator[Admin]:
    with Admin(cluster.bootstrap) as connected:
        yield connected


def run_script(words: list[str]) -> None:
    tool, _, bootstrap, *arguments = words
    run_tool(CLASSES[tool], bootstrap, *arguments)


def run_equivalent(words: list[str]) -> None:
    hint = run_in_process(*words)
    assert "spells this differently" in hint.errors
    for command in hinted_commands(hint):
        run_in_process(*command, code=0)


@pytest.mark.parametrize("line", equivalents.ADDING_RIGHTS + equivalents.REMOVING_RIGHTS)
def test_the_equivalent_leaves_the_same_entries(cluster: Cluster, admin: Admin, line: str) -> None:
    before = NEIGHBOURS if line in equivalents.REMOVING_RIGHTS else set()

    def changed_by(run: Callable[[list[str]], None]) -> set[Acl]:
        admin.delete_acls([AclFilter()])
        if before:
            admin.create_acls(list(before))
        run(equivalents.words(line, cluster.bootstrap))
        return before ^ set(admin.describe_acls())

    assert changed_by(run_equivalent) == changed_by(run_script) != set()


def prepare(cluster: Cluster) -> str:
    """Create two topics and two groups with offsets. Return the start of their names."""
    name = f"case{next(numbers):03}"
    both = [f"{name}-a", f"{name}-ab"]
    ottla(cluster.bootstrap, f"topic create {' '.join(both)} -p 2 -c retention.ms=3600000")
    for topic, partition in itertools.product(both, "01"):
        produce = ("produce", topic, "--partition", partition, "-b", cluster.bootstrap)
        run_in_process(*produce, stdin=b"a\nb\nc\n", code=0)
    for group in both:
        reset = f"group reset-offsets {group} --topic {both[0]} --topic {both[1]}"
        ottla(cluster.bootstrap, f"{reset} --to-offset 2 --execute")
    return name


def state(admin: Admin, name: str) -> list[str]:
    """Describe the topics and groups whose names start with `name`, without that start."""
    facts = []
    for topic in admin.list_topics():
        if topic.name.startswith(name):
            facts.append(f"{topic.name} {[partition.replicas for partition in topic.partitions]}")
            settings = admin.describe_configs(ConfigResource(ResourceKind.TOPIC, topic.name))
            facts += [f"{topic.name} {entry.name}={entry.value}" for entry in settings]
    for group in admin.list_groups():
        if group.group_id.startswith(name):
            offsets = admin.committed_offsets(group.group_id)
            facts += [group.group_id, *(f"{group.group_id} {item}" for item in offsets.items())]
    return sorted(fact.replace(name, "") for fact in facts)


@pytest.mark.parametrize("line", equivalents.CHANGING + equivalents.PREVIEWING)
def test_the_equivalent_leaves_the_same_topics_and_groups(
    cluster: Cluster, admin: Admin, line: str
) -> None:
    results = []
    for run in (run_script, run_equivalent):
        name = prepare(cluster)
        before = state(admin, name)
        run(equivalents.words(line, cluster.bootstrap, name))
        results.append(state(admin, name))
        assert (results[-1] == before) == (line in equivalents.PREVIEWING)
    assert results[0] == results[1]
