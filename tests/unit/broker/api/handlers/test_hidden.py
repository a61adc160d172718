"""Who may learn that its rights hide a part of a list."""

import asyncio
from types import SimpleNamespace

import pytest

from broker.api.handlers.calls.old_form import describe_whether_acls_hide_entries
from broker.api.security.access import CLUSTER_NAME
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode
from ottla.protocol.extensions.hidden import HIDDEN
from ottla.protocol.messages.describe_configs_request import DescribeConfigsResource
from tests.support.broker.authorizer import Refusing


@pytest.mark.parametrize(
    ("keys", "code"),
    [
        (["topics:"], ErrorCode.CLUSTER_AUTHORIZATION_FAILED),
        (["offsets:a:b"], ErrorCode.GROUP_AUTHORIZATION_FAILED),
        (["share-offsets:a:b"], ErrorCode.GROUP_AUTHORIZATION_FAILED),
        (["transactions:7"], ErrorCode.TOPIC_AUTHORIZATION_FAILED),
        (["other:"], ErrorCode.INVALID_REQUEST),
        (["topics:"] * 2, ErrorCode.INVALID_REQUEST),
        (None, ErrorCode.INVALID_REQUEST),
    ],
)
def test_a_question_needs_its_right_and_one_known_list(keys, code):
    services = SimpleNamespace(authorizer=Refusing(CLUSTER_NAME, "a:b", "__transaction_state"))
    resource = DescribeConfigsResource(4, HIDDEN, keys)
    (result,) = asyncio.run(
        describe_whether_acls_hide_entries(services, Session("c", "P"), resource)
    ).results
    assert (result.error_code, result.configs) == (code, [])
