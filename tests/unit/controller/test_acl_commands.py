from __future__ import annotations

import dataclasses

import pytest

from controller.decisions import acl_commands
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import (
    acl_filter_message,
    acl_from_message,
    acl_message,
    decode_snapshot,
    encode_snapshot,
)
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from tests.support.controller.cluster_states import Cluster

ORDERS = Acl(
    ResourceType.TOPIC,
    PatternType.LITERAL,
    "orders",
    "User:alice",
    "*",
    Operation.READ,
    AclPermission.ALLOW,
)
ALL_O = dataclasses.replace(ORDERS, pattern=PatternType.PREFIXED, name="o")
EVERY = dataclasses.replace(ORDERS, name="*")
GROUP = dataclasses.replace(ORDERS, resource=ResourceType.GROUP)


def create(cluster: Cluster, *acls: Acl | pb.Acl) -> list[int]:
    messages = [acl_message(acl) if isinstance(acl, Acl) else acl for acl in acls]
    result = cluster.do(create_acls=pb.CreateAcls(acls=messages))
    assert all(bool(one.message) == bool(one.error_code) for one in result.items)
    return [one.error_code for one in result.items]


def delete(cluster: Cluster, *filters: AclFilter) -> list[set[Acl]]:
    command = pb.DeleteAcls(filters=[acl_filter_message(one) for one in filters])
    result = cluster.do(delete_acls=command)
    assert result.error_code == 0
    return [{acl_from_message(one) for one in item.acls} for item in result.items]


@pytest.fixture
def cluster() -> Cluster:
    return Cluster()


def test_entries_are_added_once_and_survive_a_snapshot(cluster: Cluster) -> None:
    assert create(cluster, ORDERS, ALL_O, ORDERS) == [0, 0, 0]
    assert create(cluster, ORDERS) == [0]
    assert list(cluster.state.acls) == [ORDERS, ALL_O]
    state, _ = decode_snapshot(encode_snapshot(cluster.state, 1))
    assert state == cluster.state


@pytest.mark.parametrize(
    ("wanted", "found"),
    [
        (AclFilter(), {ORDERS, ALL_O, EVERY, GROUP}),
        (AclFilter(ResourceType.GROUP), {GROUP}),
        (AclFilter(ResourceType.TOPIC, PatternType.ANY, "orders"), {ORDERS}),
        (AclFilter(ResourceType.TOPIC, PatternType.MATCH, "orders"), {ORDERS, ALL_O, EVERY}),
        (AclFilter(ResourceType.TOPIC, PatternType.MATCH, "other"), {ALL_O, EVERY}),
        (AclFilter(ResourceType.TOPIC, PatternType.PREFIXED, "o"), {ALL_O}),
        (AclFilter(ResourceType.TOPIC, PatternType.PREFIXED, "orders"), set()),
        (AclFilter(principal="User:bob"), set()),
        (AclFilter(host="10.0.0.1"), set()),
        (AclFilter(operation=Operation.WRITE), set()),
        (AclFilter(permission=AclPermission.DENY), set()),
    ],
)
def test_a_filter_deletes_what_it_selects(
    cluster: Cluster, wanted: AclFilter, found: set[Acl]
) -> None:
    create(cluster, ORDERS, ALL_O, EVERY, GROUP)
    assert delete(cluster, wanted) == [found]
    assert set(cluster.state.acls) == {ORDERS, ALL_O, EVERY, GROUP} - found


def test_two_filters_may_select_the_same_entry(cluster: Cluster) -> None:
    create(cluster, ORDERS)
    assert delete(cluster, AclFilter(), AclFilter()) == [{ORDERS}, {ORDERS}]
    assert not cluster.state.acls


@pytest.mark.parametrize(
    "change",
    [
        {"resource_type": 1},
        {"resource_type": 99},
        {"resource_type": 4},
        {"pattern_type": 1},
        {"pattern_type": 2},
        {"resource_name": ""},
        {"principal": "alice"},
        {"principal": "User:"},
        {"operation": 1},
        {"operation": 0},
        {"permission": 1},
    ],
)
def test_an_impossible_entry_is_refused_and_the_others_are_added(
    cluster: Cluster, change: dict[str, int | str]
) -> None:
    wrong = acl_message(ORDERS)
    for name, value in change.items():
        setattr(wrong, name, value)
    assert create(cluster, wrong, GROUP) == [ErrorCode.INVALID_REQUEST, 0]
    assert list(cluster.state.acls) == [GROUP]


def test_the_number_of_entries_is_limited(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(acl_commands, "ACLS_MAX", 2)
    assert create(cluster, ORDERS, GROUP, EVERY, ORDERS) == [0, 0, ErrorCode.POLICY_VIOLATION, 0]
