"""The requests about access control entries, from the client to the decision of a controller."""

from __future__ import annotations

import asyncio
from dataclasses import astuple, replace
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import acls as handlers
from broker.api.handlers.services import BrokerServices
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.session import ANONYMOUS
from broker.control import security_admin
from broker.control.metadata_cache import MetadataCatchUp
from broker.control.security_admin import AclAdmin
from controller.decisions import acl_commands
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_acls_request import AclCreation, CreateAclsRequest
from ottla.protocol.messages.delete_acls_request import DeleteAclsFilter, DeleteAclsRequest
from ottla.protocol.messages.describe_acls_request import DescribeAclsRequest
from tests.support.broker.deciding_controller import DecidingController
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker

ORDERS = Acl(
    ResourceType.TOPIC,
    PatternType.LITERAL,
    "orders",
    "User:ann",
    "*",
    Operation.READ,
    AclPermission.ALLOW,
)
PREFIXED = replace(ORDERS, pattern=PatternType.PREFIXED, name="ord")
BOB = replace(ORDERS, principal="User:bob", host="10.0.0.0/8")
ANY = 1


class Broker:
    """A broker whose anonymous clients are super users, and its controller."""

    def __init__(self, services: BrokerServices) -> None:
        self.controller = DecidingController()
        self.services = services
        cache = self.controller.cache
        services.metadata = cache
        commands = cast(Any, self.controller)
        services.controller = cast(
            Any,
            SimpleNamespace(
                acls=AclAdmin(commands, cache), catch_up=MetadataCatchUp(commands, cache)
            ),
        )
        self.become(ANONYMOUS)

    def become(self, *super_users: str) -> None:
        self.services.authorizer = AclAuthorizer(self.controller.cache, super_users=super_users)

    @property
    def acls(self) -> list[Acl]:
        return list(self.controller.cluster.state.acls)

    def create(self, *acls: Acl | AclCreation, version: int = 3) -> list[int]:
        request = CreateAclsRequest([creation(a) if isinstance(a, Acl) else a for a in acls])
        results = ask(self.services, ApiKey.CREATE_ACLS, version, request).results
        return [one.error_code for one in results]

    def describe(self, wanted: DeleteAclsFilter, version: int = 3) -> Any:
        request = DescribeAclsRequest(*(getattr(wanted, name) for name in wanted.__slots__))
        return ask(self.services, ApiKey.DESCRIBE_ACLS, version, request)

    def delete(self, *filters: DeleteAclsFilter, version: int = 3) -> Any:
        request = DeleteAclsRequest(list(filters))
        return ask(self.services, ApiKey.DELETE_ACLS, version, request).filter_results


def creation(acl: Acl) -> AclCreation:
    return AclCreation(
        acl.resource,
        acl.name,
        acl.pattern,
        acl.principal,
        acl.host,
        acl.operation,
        acl.permission,
    )


def selecting(**values: Any) -> DeleteAclsFilter:
    """A filter for all entries but for `values`."""
    everything = DeleteAclsFilter(ANY, None, ANY, None, None, ANY, ANY)
    return replace(everything, **values)


def only(acl: Acl) -> DeleteAclsFilter:
    return DeleteAclsFilter(
        acl.resource,
        acl.name,
        acl.pattern,
        acl.principal,
        acl.host,
        acl.operation,
        acl.permission,
    )


def described(response: Any) -> set[Acl]:
    assert (response.error_code, response.error_message) == (0, None)
    return {
        Acl(
            ResourceType(resource.resource_type),
            PatternType(resource.pattern_type),
            resource.resource_name,
            one.principal,
            one.host,
            Operation(one.operation),
            AclPermission(one.permission_type),
        )
        for resource in response.resources
        for one in resource.acls
    }


def removed(result: Any) -> set[Acl]:
    assert (result.error_code, result.error_message) == (0, None)
    return {
        Acl(
            ResourceType(one.resource_type),
            PatternType(one.pattern_type),
            one.resource_name,
            one.principal,
            one.host,
            Operation(one.operation),
            AclPermission(one.permission_type),
        )
        for one in result.matching_acls
    }


@pytest.fixture
def broker(fake_broker: FakeBroker) -> Broker:
    return Broker(fake_broker.services)


@pytest.mark.parametrize("version", [1, 2, 3])
def test_entries_are_created_described_and_deleted(broker: Broker, version: int) -> None:
    assert broker.create(ORDERS, PREFIXED, BOB, version=version) == [0, 0, 0]
    assert broker.acls == [ORDERS, PREFIXED, BOB]
    response = broker.describe(selecting(), version)
    assert described(response) == {ORDERS, PREFIXED, BOB}
    assert len(response.resources) == 2
    assert described(broker.describe(selecting(principal_filter="User:bob"), version)) == {BOB}
    first, second = broker.delete(
        only(ORDERS), selecting(host_filter="10.0.0.0/8"), version=version
    )
    assert (removed(first), removed(second)) == ({ORDERS}, {BOB})
    assert broker.acls == [PREFIXED]


def test_a_name_matches_as_kafka_acls_lists_it(broker: Broker) -> None:
    """`kafka-acls --list --topic orders --resource-pattern-type match`."""
    everywhere = replace(ORDERS, name="*")
    broker.create(ORDERS, PREFIXED, everywhere, replace(ORDERS, name="bills"))
    of_topic = selecting(resource_type_filter=2, resource_name_filter="orders")
    assert described(broker.describe(of_topic)) == {ORDERS}
    found = described(broker.describe(replace(of_topic, pattern_type_filter=2)))
    assert found == {ORDERS, PREFIXED, everywhere}


@pytest.mark.parametrize(
    "change",
    [
        {"resource_type": 0},
        {"resource_type": ANY},
        {"resource_type": 99},
        {"resource_type": ResourceType.CLUSTER},
        {"resource_pattern_type": PatternType.MATCH},
        {"resource_name": ""},
        {"resource_name": "x" * 2_000},
        {"principal": "ann"},
        {"host": "10.0.0.0/99"},
        {"operation": ANY},
        {"permission_type": 0},
    ],
)
def test_an_impossible_entry_is_refused_alone(broker: Broker, change: dict[str, Any]) -> None:
    wrong = replace(creation(ORDERS), **change)
    assert broker.create(BOB, wrong, PREFIXED) == [0, ErrorCode.INVALID_REQUEST, 0]
    assert broker.acls == [BOB, PREFIXED]


def test_an_unknown_filter_is_refused_alone(broker: Broker) -> None:
    broker.create(ORDERS)
    wrong, right = broker.delete(selecting(operation=99), only(ORDERS))
    assert wrong.error_code == ErrorCode.INVALID_REQUEST
    assert removed(right) == {ORDERS}
    response = broker.describe(selecting(resource_type_filter=0))
    assert response.error_code == ErrorCode.INVALID_REQUEST
    assert "0 is not a valid ResourceType" in response.error_message


def test_one_request_deletes_a_limited_number_of_entries(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(acl_commands, "REMOVED_MAX", 2)
    broker.create(ORDERS, PREFIXED, BOB)
    (result,) = broker.delete(selecting())
    assert result.error_code == ErrorCode.INVALID_REQUEST
    assert "more than 2 access control entries" in result.error_message
    assert broker.acls == [ORDERS, PREFIXED, BOB]


def test_filters_that_need_long_are_decided_one_after_the_other(
    broker: Broker, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(security_admin, "COMPARISONS_MAX", 6)
    broker.create(ORDERS, PREFIXED, BOB)
    before = len(broker.controller.commands)
    nobody = selecting(principal_filter="User:nobody")
    results = broker.delete(only(ORDERS), nobody, nobody, only(BOB), nobody)
    assert list(map(removed, results)) == [{ORDERS}, set(), set(), {BOB}, set()]
    _catch_up, *deletions = broker.controller.commands[before:]
    assert [len(one.delete_acls.filters) for one in deletions] == [2, 2, 1]


def test_too_many_items_are_refused(broker: Broker) -> None:
    assert set(broker.create(*[ORDERS] * 10_001)) == {ErrorCode.POLICY_VIOLATION}
    results = broker.delete(*[only(ORDERS)] * 10_001)
    assert {one.error_code for one in results} == {ErrorCode.POLICY_VIOLATION}


def test_only_who_may_alter_the_cluster_changes_entries(broker: Broker) -> None:
    broker.create(ORDERS)
    broker.become()
    refused = ErrorCode.CLUSTER_AUTHORIZATION_FAILED
    assert broker.create(BOB) == [refused]
    assert [one.error_code for one in broker.delete(only(ORDERS))] == [refused]
    assert broker.describe(selecting()).error_code == refused
    assert broker.acls == [ORDERS]


SUBJECT = replace(ORDERS, resource=ResourceType.SUBJECT, name="orders-value")


@pytest.mark.parametrize(
    ("software", "expected"),
    [
        ("", [ORDERS]),
        ("apache-kafka-java/4.1.0", [ORDERS]),
        ("ottla-python/0.2.0", [ORDERS]),
        ("ottla-python/0.3.0", [ORDERS, SUBJECT]),
        ("ottla-python/0.10.1", [ORDERS, SUBJECT]),
    ],
)
def test_only_clients_that_know_subjects_list_and_remove_their_entries(
    fake_broker: FakeBroker, software: str, expected: list[Acl]
) -> None:
    broker = Broker(fake_broker.services)
    assert broker.create(ORDERS, SUBJECT) == [0, 0]
    context, everything = fake_broker.context(ApiKey.DELETE_ACLS, 3), selecting()
    context.session.client_software = software
    request = DescribeAclsRequest(*(getattr(everything, name) for name in everything.__slots__))
    listed = handlers.describe(fake_broker.services, context, request).resources
    assert [one.resource_name for one in listed] == [one.name for one in expected]
    deletion = DeleteAclsRequest([selecting(resource_type_filter=99), everything])
    wrong, result = asyncio.run(
        handlers.delete(fake_broker.services, context, deletion)
    ).filter_results
    assert wrong.error_code == ErrorCode.INVALID_REQUEST
    assert [one.resource_name for one in result.matching_acls] == [one.name for one in expected]
    assert broker.acls == [one for one in (ORDERS, SUBJECT) if one not in expected]


def test_entries_for_subjects_need_level_27(fake_broker: FakeBroker) -> None:
    broker = Broker(fake_broker.services)
    broker.controller.cluster.state.features["metadata.version"] = 26
    assert broker.create(ORDERS, SUBJECT) == [0, ErrorCode.UNSUPPORTED_VERSION]


@pytest.mark.parametrize(
    "wanted",
    [only(BOB), selecting(principal_filter="User:bob"), selecting(resource_name_filter="orders")],
)
def test_a_filter_with_a_name_or_a_principal_is_not_matched_against_other_entries(
    broker: Broker, monkeypatch: pytest.MonkeyPatch, wanted: DeleteAclsFilter
) -> None:
    broker.create(BOB, *(replace(ORDERS, name=f"topic-{number}") for number in range(50)))
    compared: list[Acl] = []
    monkeypatch.setattr(AclFilter, "matches", lambda _, acl: compared.append(acl) or True)
    assert described(broker.describe(wanted)) == {BOB}
    assert len(broker.delete(wanted)[0].matching_acls) == 1
    assert set(compared) == {BOB}


def test_an_exact_filter_reads_no_other_entry() -> None:
    class Unscannable(dict[Acl, None]):
        def __iter__(self) -> Any:
            raise AssertionError("the entries are scanned")

    acls = Unscannable({BOB: None})
    assert AclFilter(*astuple(BOB)).candidates(acls) == [BOB]
    assert AclFilter(*astuple(ORDERS)).candidates(acls) == []
