"""The rules of Kafka that decide about access, one by one; all together are in tests/property."""

from __future__ import annotations

import time
from dataclasses import replace

import pytest

from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.security.acls import (
    CLUSTER_NAME,
    Acl,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.core.security.authorization import AccessRules, Decision, Rule, host_fault

READS = Acl(
    ResourceType.TOPIC,
    PatternType.LITERAL,
    "orders",
    "User:ann",
    "*",
    Operation.READ,
    AclPermission.ALLOW,
)
ALL_TOPICS = replace(READS, name="*")
PREFIXED = replace(READS, name="ord", pattern=PatternType.PREFIXED)
DENIES = replace(READS, permission=AclPermission.DENY)


def decide(
    *acls: Acl,
    operation: Operation = Operation.READ,
    name: str = "orders",
    host: str = "10.0.0.1",
    principal: str = "User:ann",
) -> Decision:
    return AccessRules(acls).decide(principal, host, operation, ResourceType.TOPIC, name)


@pytest.mark.parametrize("acl", [READS, ALL_TOPICS, PREFIXED, replace(READS, principal="User:*")])
def test_an_entry_that_allows_is_named(acl: Acl) -> None:
    assert decide(acl) == Decision(True, Rule.ENTRY, acl)
    assert str(decide(acl)) == f"allowed: {acl}"


@pytest.mark.parametrize("denies", [DENIES, replace(ALL_TOPICS, permission=AclPermission.DENY)])
def test_an_entry_that_denies_goes_before_those_that_allow(denies: Acl) -> None:
    assert decide(READS, ALL_TOPICS, denies, PREFIXED) == Decision(False, Rule.ENTRY, denies)


@pytest.mark.parametrize(
    "other",
    [
        {"name": "order"},
        {"name": "orders-2"},
        {"principal": "User:bob"},
        {"principal": "Group:ann"},
        {"host": "10.0.0.2"},
        {"operation": Operation.WRITE},
        {"resource": ResourceType.GROUP},
    ],
)
def test_an_entry_for_something_else_does_not_count(other: dict[str, object]) -> None:
    assert decide(replace(READS, **other)) == Decision(False, Rule.NOT_ALLOWED)  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("allowed", "implied"),
    [
        (Operation.READ, {Operation.DESCRIBE}),
        (Operation.WRITE, {Operation.DESCRIBE}),
        (Operation.DELETE, {Operation.DESCRIBE}),
        (Operation.ALTER, {Operation.DESCRIBE}),
        (Operation.ALTER_CONFIGS, {Operation.DESCRIBE_CONFIGS}),
        (Operation.CREATE, set()),
        (Operation.DESCRIBE, set()),
        (Operation.ALL, set(Operation)),
    ],
)
def test_what_one_operation_implies(allowed: Operation, implied: set[Operation]) -> None:
    acl = replace(READS, operation=allowed)
    assert {one for one in Operation if decide(acl, operation=one).is_allowed} == {
        allowed,
        *implied,
    }
    # A denied operation implies nothing.
    everything = replace(READS, operation=Operation.ALL)
    denied = replace(acl, permission=AclPermission.DENY)
    if allowed is not Operation.ALL:
        assert {o for o in Operation if not decide(everything, denied, operation=o).is_allowed} == {
            allowed
        }


@pytest.mark.parametrize(
    ("hosts", "host", "covers"),
    [
        ("10.0.0.0/8", "10.200.0.1", True),
        ("10.0.0.0/8", "11.0.0.1", False),
        ("10.0.0.9/24", "10.0.0.1", True),
        ("0.0.0.0/0", "10.0.0.1", True),
        ("0.0.0.0/0", "::1", False),
        ("::/0", "10.0.0.1", False),
        ("2001:db8::/32", "2001:db8:5::1", True),
        ("0:0:0:0:0:0:0:1", "::1", True),
        ("10.0.0.1", "::ffff:10.0.0.1", True),
        ("::ffff:10.0.0.0/104", "10.0.0.1", True),
        ("fe80::1", "fe80::1%eth0", True),
        ("a-machine", "10.0.0.1", False),
    ],
)
def test_hosts_are_addresses_and_ranges(hosts: str, host: str, covers: bool) -> None:
    assert decide(replace(READS, host=hosts), host=host).is_allowed == covers


@pytest.mark.parametrize("host", ["*", "10.0.0.1", "10.0.0.0/8", "10.1.2.3/8", "::/0", "a-machine"])
def test_possible_hosts(host: str) -> None:
    assert host_fault(host) is None


@pytest.mark.parametrize(
    "host",
    [
        "10.0.0.0/33",
        "10.0.0.0/",
        "10.0.0/8",
        "10.0.0.0/255.0.0.0",
        "::/129",
        "a/8",
        "::/" + "9" * 9999,
    ],
)
def test_a_range_that_is_none_is_explained(host: str) -> None:
    assert "is not a range of addresses" in (host_fault(host) or "")


def test_a_super_user_may_do_what_entries_deny() -> None:
    rules = AccessRules([DENIES], super_users={"User:ann"})
    decision = rules.decide("User:ann", "", Operation.READ, ResourceType.TOPIC, "orders")
    assert decision == Decision(True, Rule.SUPER_USER)


def test_only_resources_that_no_entry_names_can_be_open_to_everyone() -> None:
    rules = AccessRules([READS], allow_if_no_acl=True)
    bob = rules.client("User:bob", "10.0.0.1")
    assert bob.decide(Operation.READ, ResourceType.TOPIC, "free") == Decision(True, Rule.NO_ENTRY)
    assert not bob.decide(Operation.READ, ResourceType.TOPIC, "orders").is_allowed
    assert bob.decide(Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME).is_allowed


LETTERS = replace(READS, name="dlq.g")


@pytest.mark.parametrize(
    ("acls", "expected"),
    [
        ([], True),
        ([LETTERS], False),
        ([LETTERS, READS], True),
        ([LETTERS, PREFIXED], True),
        ([ALL_TOPICS], True),
        ([replace(LETTERS, operation=Operation.ALL)], False),
        ([replace(LETTERS, operation=Operation.WRITE)], True),
        ([replace(LETTERS, resource=ResourceType.GROUP)], True),
        ([replace(PREFIXED, name="dlq.")], False),
        ([LETTERS, replace(READS, resource=ResourceType.GROUP)], False),
        ([LETTERS, replace(READS, operation=Operation.WRITE)], False),
        ([LETTERS, replace(READS, operation=Operation.ALL)], True),
        ([LETTERS, replace(READS, principal="User:*")], True),
        ([replace(LETTERS, principal="User:*"), READS], False),
        ([replace(LETTERS, principal="Group:ann"), READS], False),
        ([replace(LETTERS, principal="User:root")], True),
        ([LETTERS, replace(READS, host="10.0.0.1")], False),
        ([replace(LETTERS, host="10.0.0.1"), READS], True),
        ([replace(LETTERS, host="10.1.0.0/16"), replace(READS, host="10.0.0.0/8")], True),
        ([replace(LETTERS, host="10.0.0.0/8"), replace(READS, host="10.0.0.0/16")], False),
        ([replace(LETTERS, host="::/0"), replace(READS, host="0.0.0.0/0")], False),
        ([ALL_TOPICS, DENIES], False),
        ([LETTERS, READS, replace(DENIES, principal="Group:interns")], False),
        ([ALL_TOPICS, replace(PREFIXED, permission=AclPermission.DENY)], False),
        ([ALL_TOPICS, replace(DENIES, operation=Operation.ALL, host="10.0.0.1")], False),
        ([ALL_TOPICS, replace(DENIES, operation=Operation.DESCRIBE)], False),
        ([ALL_TOPICS, replace(DENIES, operation=Operation.WRITE)], True),
    ],
)
def test_each_reader_of_a_topic_needs_a_counterpart_on_the_other(
    acls: list[Acl], expected: bool
) -> None:
    rules = AccessRules(acls, super_users={"User:root", "User:*"})
    assert rules.readers_may_also_read("dlq.g", "orders") is expected
    assert not AccessRules(acls, allow_if_no_acl=True).readers_may_also_read("dlq.g", "orders")


def test_a_comparison_of_readers_follows_each_change() -> None:
    rules = AccessRules([LETTERS])
    assert not rules.readers_may_also_read("dlq.g", "orders")
    rules.add(READS)
    assert rules.readers_may_also_read("dlq.g", "orders")
    rules.remove(READS)
    assert not rules.readers_may_also_read("dlq.g", "orders")


def test_a_decision_does_not_read_all_entries() -> None:
    """100,000 entries for as many clients, and as many for one client, cost no more than few."""
    acls = [replace(READS, principal=f"User:{index}") for index in range(10_000)]
    acls += [replace(READS, name=f"topic-{index}") for index in range(10_000)]
    acls += [replace(DENIES, host=f"10.{index // 250}.{index % 250}.9") for index in range(10_000)]
    rules = AccessRules(acls)
    started_s = time.process_time()
    for index in range(1_000):
        client = rules.client("User:ann", "10.0.0.1")
        assert client.decide(Operation.READ, ResourceType.TOPIC, f"topic-{index}").is_allowed
        assert client.allows_any(Operation.READ, ResourceType.TOPIC)
    assert time.process_time() - started_s < 2  # 0.1 s; reading all entries takes minutes


ADMINISTERS = replace(
    READS, resource=ResourceType.CLUSTER, name=CLUSTER_NAME, operation=Operation.ALTER
)
OWNS_ALL_TOPICS = replace(ALL_TOPICS, operation=Operation.ALL)


def audit_topic_rights(*acls: Acl) -> set[Operation]:
    return {
        operation
        for operation in Operation
        if decide(*acls, operation=operation, name=AUDIT_TOPIC).is_allowed
    }


def test_rights_on_all_topics_do_not_cover_the_audit_topic() -> None:
    assert audit_topic_rights(OWNS_ALL_TOPICS, replace(READS, name=AUDIT_TOPIC)) == set()


def test_a_monitor_of_the_cluster_sees_the_audit_topic_but_cannot_read_it() -> None:
    monitors = replace(ADMINISTERS, operation=Operation.DESCRIBE)
    assert audit_topic_rights(monitors) == set()
    assert audit_topic_rights(monitors, OWNS_ALL_TOPICS) == {
        Operation.DESCRIBE,
        Operation.DESCRIBE_CONFIGS,
    }


def test_an_administrator_reads_the_audit_topic_unless_denied_and_never_writes_it() -> None:
    assert {Operation.READ, Operation.DELETE} <= audit_topic_rights(ADMINISTERS)
    assert Operation.WRITE not in audit_topic_rights(ADMINISTERS, OWNS_ALL_TOPICS)
    assert Operation.READ not in audit_topic_rights(ADMINISTERS, replace(DENIES, name=AUDIT_TOPIC))
    client = AccessRules([ADMINISTERS]).client("User:ann", "10.0.0.1")
    assert AUDIT_TOPIC.startswith(client.allowed_prefixes(ResourceType.TOPIC))


def test_no_entry_proves_that_the_readers_of_a_topic_may_read_the_audit_topic() -> None:
    assert not AccessRules([ALL_TOPICS]).readers_may_also_read("letters", AUDIT_TOPIC)
