from __future__ import annotations

from dataclasses import replace

import pytest

from ottla.client import Admin
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.security.acls import (
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_acls_response import (
    AclDescription,
    DescribeAclsResource,
    DescribeAclsResponse,
)
from tests.support.client.access_kafka import AccessKafka

READS = Acl(
    ResourceType.TOPIC,
    PatternType.LITERAL,
    "orders",
    "User:alice",
    "*",
    Operation.READ,
    AclPermission.ALLOW,
)
DENIES = replace(
    READS,
    resource=ResourceType.TRANSACTIONAL_ID,
    pattern=PatternType.PREFIXED,
    host="10.0.0.1",
    operation=Operation.ALL,
    permission=AclPermission.DENY,
)


@pytest.fixture
def kafka() -> AccessKafka:
    return AccessKafka()


def test_entries_are_added_found_and_removed(kafka: AccessKafka) -> None:
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        admin.create_acls([READS, DENIES])
        assert admin.describe_acls() == [READS, DENIES]
        assert admin.describe_acls(AclFilter(host="10.0.0.1")) == [DENIES]
        assert admin.delete_acls([AclFilter(name="orders"), AclFilter(host="*")]) == [READS, DENIES]
        assert admin.describe_acls() == []


def test_refusals_are_raised(kafka: AccessKafka) -> None:
    kafka.errors[ApiKey.DESCRIBE_ACLS].append(ErrorCode.SECURITY_DISABLED)
    kafka.errors[ApiKey.CREATE_ACLS] += [ErrorCode.NONE, ErrorCode.INVALID_REQUEST]
    with Admin(kafka.bootstrap, options=kafka.options()) as admin:
        with pytest.raises(ProtocolError, match="SECURITY_DISABLED.* has no authorizer"):
            admin.describe_acls()
        with pytest.raises(ProtocolError, match="INVALID_REQUEST"):
            admin.create_acls([READS, DENIES])
        assert admin.describe_acls() == [READS]


def test_an_unknown_kind_of_entry_is_reported(
    kafka: AccessKafka, monkeypatch: pytest.MonkeyPatch
) -> None:
    strange = DescribeAclsResource(2, "t", 3, [AclDescription("User:a", "*", 99, 3)])
    response = DescribeAclsResponse(resources=[strange])
    monkeypatch.setattr(kafka, "_describe_acls", lambda *_: response)
    with (
        Admin(kafka.bootstrap, options=kafka.options()) as admin,
        pytest.raises(DecodeError, match="does not know"),
    ):
        admin.describe_acls()
