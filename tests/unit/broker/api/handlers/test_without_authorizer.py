"""What a broker without an authorizer responds; codes and bit fields are those of Kafka 4.3.1."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from broker.api.handlers import load_all_handlers
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.create_acls_request import AclCreation, CreateAclsRequest
from ottla.protocol.messages.create_delegation_token_request import CreateDelegationTokenRequest
from ottla.protocol.messages.delete_acls_request import DeleteAclsFilter, DeleteAclsRequest
from ottla.protocol.messages.describe_acls_request import DescribeAclsRequest
from ottla.protocol.messages.describe_cluster_request import DescribeClusterRequest
from ottla.protocol.messages.describe_delegation_token_request import DescribeDelegationTokenRequest
from ottla.protocol.messages.describe_topic_partitions_request import (
    DescribeTopicPartitionsRequest,
    TopicRequest,
)
from ottla.protocol.messages.expire_delegation_token_request import ExpireDelegationTokenRequest
from ottla.protocol.messages.metadata_request import MetadataRequest, MetadataRequestTopic
from ottla.protocol.messages.renew_delegation_token_request import RenewDelegationTokenRequest
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker

NOT_ASKED = -(2**31)
OF_A_TOPIC = 3576
OF_THE_CLUSTER = 8096


def versions(*keys: ApiKey) -> Sequence[Any]:
    """Every version that the broker offers of these APIs."""
    return [
        pytest.param(spec.api_key, version, id=f"{spec.api_key.name}-{version}")
        for spec in load_all_handlers()
        if spec.api_key in keys
        for version in range(spec.min_version, spec.max_version + 1)
    ]


@pytest.mark.parametrize(("key", "version"), versions(ApiKey.DESCRIBE_ACLS))
def test_describe_acls_reports_once_that_security_is_disabled(
    fake_broker: FakeBroker, key: ApiKey, version: int
) -> None:
    response = ask(
        fake_broker.services, key, version, DescribeAclsRequest(1, None, 1, None, None, 1, 1)
    )
    assert response.error_code == ErrorCode.SECURITY_DISABLED
    assert response.error_message == "No Authorizer is configured on the broker"
    assert response.resources == []


@pytest.mark.parametrize(("key", "version"), versions(ApiKey.CREATE_ACLS))
def test_create_acls_reports_it_for_each_acl(
    fake_broker: FakeBroker, key: ApiKey, version: int
) -> None:
    acl = AclCreation(2, "orders", 3, "User:anna", "*", 3, 3)
    results = ask(fake_broker.services, key, version, CreateAclsRequest([acl, acl])).results
    expected = (ErrorCode.SECURITY_DISABLED, "No Authorizer is configured.")
    assert [(r.error_code, r.error_message) for r in results] == [expected] * 2


@pytest.mark.parametrize(("key", "version"), versions(ApiKey.DELETE_ACLS))
def test_delete_acls_reports_it_for_each_filter(
    fake_broker: FakeBroker, key: ApiKey, version: int
) -> None:
    found = DeleteAclsFilter(2, "orders", 3, None, None, 1, 1)
    results = ask(fake_broker.services, key, version, DeleteAclsRequest([found] * 3)).filter_results
    expected = (ErrorCode.SECURITY_DISABLED, "No Authorizer is configured.", [])
    assert [(r.error_code, r.error_message, r.matching_acls) for r in results] == [expected] * 3


TOKEN_REQUESTS = {
    ApiKey.CREATE_DELEGATION_TOKEN: CreateDelegationTokenRequest(max_lifetime_ms=-1),
    ApiKey.RENEW_DELEGATION_TOKEN: RenewDelegationTokenRequest(b"x", 1),
    ApiKey.EXPIRE_DELEGATION_TOKEN: ExpireDelegationTokenRequest(b"x", 1),
    ApiKey.DESCRIBE_DELEGATION_TOKEN: DescribeDelegationTokenRequest(None),
}


@pytest.mark.parametrize(("key", "version"), versions(*TOKEN_REQUESTS))
def test_clients_that_nobody_knows_get_no_delegation_tokens(
    fake_broker: FakeBroker, key: ApiKey, version: int
) -> None:
    response = ask(fake_broker.services, key, version, TOKEN_REQUESTS[key])
    assert response.error_code == ErrorCode.DELEGATION_TOKEN_REQUEST_NOT_ALLOWED
    if key == ApiKey.CREATE_DELEGATION_TOKEN:
        assert (response.principal_type, response.principal_name) == ("User", "ANONYMOUS")


@pytest.mark.parametrize(
    ("key", "version"), versions(ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE)
)
def test_a_client_that_is_set_to_sasl_learns_that_the_listener_is_not(
    fake_broker: FakeBroker, key: ApiKey, version: int
) -> None:
    request = SaslHandshakeRequest("PLAIN") if key == 17 else SaslAuthenticateRequest(b"\0a\0b")
    assert (
        ask(fake_broker.services, key, version, request).error_code == ErrorCode.ILLEGAL_SASL_STATE
    )


@pytest.mark.parametrize(("key", "version"), versions(ApiKey.METADATA))
def test_metadata_reports_authorized_operations_only_if_asked(
    fake_broker: FakeBroker, key: ApiKey, version: int
) -> None:
    fake_broker.add_topic("orders")
    topics = [MetadataRequestTopic(name="orders"), MetadataRequestTopic(name="nope")]
    fake_broker.settings.auto_create_topics = False
    of_topics, of_cluster = version >= 8, 8 <= version <= 10
    # One after the other: the response to the first must not serve for the others.
    for asks_topics, asks_cluster in ((False, False), (of_topics, False), (False, of_cluster)):
        request = MetadataRequest(topics, version < 4, asks_cluster, asks_topics)
        response = ask(fake_broker.services, key, version, request)
        expected = OF_A_TOPIC if asks_topics else NOT_ASKED
        assert [t.topic_authorized_operations for t in response.topics] == [expected] * 2
        expected = OF_THE_CLUSTER if asks_cluster else NOT_ASKED
        assert response.cluster_authorized_operations == expected


@pytest.mark.parametrize(("key", "version"), versions(ApiKey.DESCRIBE_CLUSTER))
def test_describe_cluster_reports_authorized_operations_only_if_asked(
    fake_broker: FakeBroker, key: ApiKey, version: int
) -> None:
    asked = ask(fake_broker.services, key, version, DescribeClusterRequest(True))
    assert asked.cluster_authorized_operations == OF_THE_CLUSTER
    not_asked = ask(fake_broker.services, key, version, DescribeClusterRequest(False))
    assert not_asked.cluster_authorized_operations == NOT_ASKED


def test_describe_topic_partitions_always_reports_authorized_operations(
    fake_broker: FakeBroker,
) -> None:
    fake_broker.add_topic("orders", partitions=0)
    request = DescribeTopicPartitionsRequest([TopicRequest("orders"), TopicRequest("nope")], 9)
    topics = ask(fake_broker.services, ApiKey.DESCRIBE_TOPIC_PARTITIONS, 0, request).topics
    assert [t.topic_authorized_operations for t in topics] == [OF_A_TOPIC] * 2
