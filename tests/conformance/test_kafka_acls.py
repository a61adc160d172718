"""Kafka's own `kafka-acls` manages the entries of a cluster with an authorizer."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from tests.support.cluster.shell import run_in_child
from tests.support.kafka.apache_kafka import run_tool
from tests.support.security.secured_cluster import SecuredCluster, secured_cluster

ORDERS = ("--topic", "orders")
PREFIXED = ("--resource-pattern-type", "prefixed")


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SecuredCluster]:
    with secured_cluster(tmp_path_factory.mktemp("secured")) as found:
        yield found


def acls(secured: SecuredCluster, *arguments: str) -> set[str]:
    """The entries that the tool prints last: who, from where, operation and permission."""
    text = run_tool("org.apache.kafka.tools.AclCommand", secured.open_address, *arguments)
    listed = text.rpartition("Current ACLs")[2]
    return set(re.findall(r"\(principal=(\S+, host=\S+, operation=\S+, permission\S+)\)", listed))


def test_entries_are_added_listed_and_removed(secured: SecuredCluster) -> None:
    added = acls(
        secured,
        *("--add", "--allow-principal", "User:ann", "--allow-principal", "User:bob"),
        *("--allow-host", "10.0.0.1", "--deny-principal", "User:eve", "--operation", "Read"),
        *ORDERS,
    )
    expected = {
        "User:ann, host=10.0.0.1, operation=READ, permissionType=ALLOW",
        "User:bob, host=10.0.0.1, operation=READ, permissionType=ALLOW",
        "User:eve, host=*, operation=READ, permissionType=DENY",
    }
    assert added == expected
    assert acls(secured, "--list", *ORDERS) == expected
    assert acls(secured, "--list", "--topic", "bills") == set()
    removal = ("--remove", "--force", "--allow-principal", "User:bob", "--allow-host", "10.0.0.1")
    acls(secured, *removal, "--operation", "Read", *ORDERS)
    assert len(acls(secured, "--list", *ORDERS)) == 2
    acls(secured, "--remove", "--force", *ORDERS)
    assert acls(secured, "--list") == set()


def test_the_shorthands_for_producers_and_consumers(secured: SecuredCluster) -> None:
    """`--producer` and `--consumer` add all that such a client needs."""
    who = ("--add", "--allow-principal", "User:alice", *PREFIXED)
    acls(secured, *who, "--producer", "--transactional-id", "pay-", "--topic", "pay-")
    acls(secured, *who, "--consumer", "--group", "pay-", "--topic", "pay-")
    match = ("--list", "--resource-pattern-type", "match")
    of_topic = acls(secured, *match, "--topic", "pay-in")
    assert {one.split("operation=")[1].split(",")[0] for one in of_topic} == {
        "CREATE",
        "DESCRIBE",
        "READ",
        "WRITE",
    }
    assert len(acls(secured, *match, "--group", "pay-in")) == 1
    assert len(acls(secured, *match, "--transactional-id", "pay-in")) == 2


def test_a_wrong_range_of_addresses_is_explained(secured: SecuredCluster) -> None:
    with pytest.raises(AssertionError, match=r"'10.0.0.0/99' is not a range of addresses"):
        acls(
            secured,
            *("--add", "--allow-principal", "User:ann", "--allow-host", "10.0.0.0/99", *ORDERS),
        )


def test_entries_for_subjects_are_neither_listed_nor_removed(secured: SecuredCluster) -> None:
    """Kafka's client fails on a response with a resource type that it does not know."""

    def ottla(*arguments: str) -> str:
        return run_in_child("acl", *arguments, "--bootstrap", secured.open_address, code=0).output

    ottla("allow", "User:zoe", "read", "topic:notes", "subject:notes")
    listing = ("--list", "--principal", "User:zoe")
    text = run_tool("org.apache.kafka.tools.AclCommand", secured.open_address, *listing)
    assert text.count("principal=User:zoe") == 1
    acls(secured, "--remove", "--force", "--topic", "notes")
    assert not any("User:zoe" in one for one in acls(secured, "--list"))
    assert "subject" in ottla("list")
