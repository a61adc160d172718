"""Each right that an API needs: without it the request is refused, and with it the request works.

The requests and their rights are those of Apache Kafka (tests/support/security/required_rights.py).
`HandlerSpec.access`, from which docs/reference/rights.md is made, has to list the same rights.
"""

from __future__ import annotations

import re
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.security.access import RequiredAccess
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode
from ottla.core.security.acls import CLUSTER_NAME, Acl, Operation, ResourceType
from ottla.protocol.api import ApiKey
from tests.support.broker.dispatched import ask
from tests.support.broker.error_codes import error_codes
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.willing_broker import GROUP, TOPIC, make_willing
from tests.support.security.required_rights import (
    CASES,
    MISSING,
    NEW_TOPIC,
    SHARE_OPENING,
    SUFFICIENT,
    Case,
    Need,
    Right,
    allowed,
    allowed_all_but,
)

CLIENT = "User:client"
OF_THE_TOPIC = [
    one
    for one in MISSING
    if one.values[1].rights[0][1:] == (ResourceType.TOPIC, TOPIC)
    and not one.values[0].in_share_session
]


def send(case: Case, acls: list[Acl], *, has_topic: bool = True) -> tuple[Any, list[str]]:
    """The response of a fresh broker with these entries, and what the request changed."""
    fake_broker = FakeBroker()
    changed = make_willing(fake_broker)
    message = case.message(fake_broker.state.topic_ids[TOPIC])
    if not has_topic:
        fake_broker.state.topics.clear()
        fake_broker.state.topic_ids.clear()
        fake_broker.partitions.clear()
    cache = SimpleNamespace(
        state=SimpleNamespace(acls=acls, accounts={}), subscribe=lambda listener: None
    )
    fake_broker.services.authorizer = AclAuthorizer(cast(Any, cache))
    session = Session("c-1", "CLIENTS", "127.0.0.1")
    session.authenticate(CLIENT, "PLAIN", None)
    if case.in_share_session:
        ask(fake_broker.services, *SHARE_OPENING, session=session)
    response = ask(fake_broker.services, case.key, case.version, message, session=session)
    return response, changed


def content(response: Any) -> str:
    """All fields. Of the authorized operations, only whether there are any."""
    text = re.sub(r"(?<=authorized_operations=)[1-9]\d*", "some", str(response))
    return re.sub("<memory at .*?>", "", text)


@pytest.mark.parametrize(("case", "rights"), SUFFICIENT)
def test_a_client_with_only_these_rights_is_served(case: Case, rights: tuple[Right, ...]) -> None:
    response, changed = send(case, allowed(CLIENT, *rights))
    assert error_codes(response) <= {ErrorCode.NONE, case.code}
    served, changes = send(case, allowed_all_but(CLIENT))
    assert content(response) == content(served)
    if rights == ((Operation.DESCRIBE, ResourceType.TOPIC, NEW_TOPIC),):
        changes = []  # the broker itself reports that the topic to delete does not exist
    assert changed == changes


@pytest.mark.parametrize(("case", "need"), MISSING)
def test_a_client_without_this_right_is_refused_and_changes_nothing(case: Case, need: Need) -> None:
    complete, changes = send(case, allowed_all_but(CLIENT))
    assert error_codes(complete) <= {ErrorCode.NONE, case.code}
    response, changed = send(case, allowed_all_but(CLIENT, *need.rights))
    if need.status:
        assert need.status in content(response)
        assert changed == changes[:-1]  # the member joins, but no topic is created
        return
    assert changed == (changes if need.is_for_response else [])
    if need.omits_unauthorized:
        assert error_codes(response) <= {ErrorCode.NONE}
        assert len(content(response)) < len(content(complete))
    else:
        assert error_codes(response) - {ErrorCode.NONE} == {need.code}


@pytest.mark.parametrize(("case", "need"), OF_THE_TOPIC)
def test_a_topic_without_any_right_is_like_one_that_does_not_exist(case: Case, need: Need) -> None:
    acls = allowed_all_but(CLIENT, (Operation.ALL, ResourceType.TOPIC, TOPIC), *need.rights)
    response, _ = send(case, acls)
    assert content(response) == content(send(case, acls, has_topic=False)[0])


@pytest.mark.parametrize(
    ("key", "version", "request_", "resource", "name"),
    [
        (ApiKey.METADATA, 12, {"topics": [{"name": TOPIC}]}, ResourceType.TOPIC, TOPIC),
        (ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, {"topics": []}, ResourceType.TOPIC, TOPIC),
        (ApiKey.DESCRIBE_GROUPS, 6, {"groups": [GROUP]}, ResourceType.GROUP, GROUP),
        (ApiKey.CONSUMER_GROUP_DESCRIBE, 1, {"group_ids": [GROUP]}, ResourceType.GROUP, GROUP),
        (ApiKey.METADATA, 10, {"topics": []}, ResourceType.CLUSTER, CLUSTER_NAME),
        (ApiKey.DESCRIBE_CLUSTER, 2, {}, ResourceType.CLUSTER, CLUSTER_NAME),
    ],
)
def test_responses_report_exactly_what_the_client_may_do(
    key: ApiKey, version: int, request_: dict[str, Any], resource: ResourceType, name: str
) -> None:
    kind = "" if resource is ResourceType.GROUP else f"{resource.name.lower()}_"
    asked = {f"include_{kind}authorized_operations": True, **request_}
    acls = allowed(
        CLIENT,
        (Operation.DESCRIBE, ResourceType.TOPIC, TOPIC),
        (Operation.DESCRIBE, resource, name),
        (Operation.ALTER_CONFIGS, resource, name),
    )
    response, _ = send(Case(key, version, asked, ()), acls)
    operations = Operation.DESCRIBE, Operation.DESCRIBE_CONFIGS, Operation.ALTER_CONFIGS
    reported = set(re.findall(r"authorized_operations=(-?\d+)", str(response)))
    assert reported - {str(-(2**31))} == {str(sum(1 << operation for operation in operations))}


def test_the_table_of_rights_is_that_of_apache_kafka() -> None:
    required: dict[ApiKey, set[tuple[Operation, ResourceType]]] = {}
    for case in CASES:
        for need in case.needs:
            required.setdefault(case.key, set()).update(right[:2] for right in need.rights)
    listed = {
        spec.api_key: {right for access in spec.access for right in rights_of(access)}
        for spec in load_all_handlers()
        if spec.access
    }
    del listed[ApiKey.OTTLA_CALL]  # Kafka lacks it
    assert listed == required


def rights_of(access: RequiredAccess) -> list[tuple[Operation, ResourceType]]:
    rights = [(access.operation, access.resource)]
    if access.or_cluster_operation is not None:
        rights.append((access.or_cluster_operation, ResourceType.CLUSTER))
    if access.or_any_topic_operation is not None:
        rights.append((access.or_any_topic_operation, ResourceType.TOPIC))
    return rights
