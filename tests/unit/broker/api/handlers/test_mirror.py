"""Calls to the mirrors: their rights, their level and their audit entries."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from broker.api.audit.summary import summary
from broker.api.handlers import incremental_alter_configs
from broker.api.handlers.lazy_mirror import LazyMirror
from broker.api.security.access import CLUSTER_NAME, Operation
from controller.metadata.rules import METADATA_VERSION_FEATURE
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.mirror import Action
from ottla.protocol.extensions.archive_names import MIRROR, MIRROR_ARGUMENTS
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from tests.support.broker.authorizer import Refusing


def call(broker, action, level=28, is_trial=False):
    """Return the error code, and whether the mirror was loaded."""

    async def nothing(_):
        pass

    services = broker.services
    service = SimpleNamespace(context=SimpleNamespace(actions=dict.fromkeys(Action, nothing)))
    services.mirror = LazyMirror(services.metadata, lambda: service)
    services.controller = SimpleNamespace(catch_up=SimpleNamespace(wait=nothing))
    services.metadata.state.features[METADATA_VERSION_FEATURE] = level
    resource = AlterConfigsResource(
        4, MIRROR + action, [AlterableConfig(MIRROR_ARGUMENTS, 0, "{}")]
    )
    request = IncrementalAlterConfigsRequest([resource], is_trial)
    context = broker.context(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1)
    response = asyncio.run(incremental_alter_configs.handle(services, context, request))
    return response.responses[0].error_code, services.mirror.service is not None


@pytest.mark.parametrize("action", Action)
def test_only_an_administrator_changes_a_link_or_reaches_its_source(fake_broker, action):
    assert call(fake_broker, action) == (0, action != Action.LIST)
    needed = Operation.DESCRIBE if action in ("list", "status", "promotion") else Operation.ALTER
    fake_broker.services.authorizer = Refusing((needed, CLUSTER_NAME))
    for is_trial in (False, True):
        found = call(fake_broker, action, is_trial=is_trial)
        assert found == (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, False)


def test_level_27_has_no_links_and_refuses_one(fake_broker):
    assert call(fake_broker, Action.LIST, level=27) == (0, False)
    assert call(fake_broker, Action.CREATE, level=27) == (ErrorCode.UNSUPPORTED_VERSION, False)


def test_an_unknown_action_is_refused(fake_broker):
    assert call(fake_broker, "copy")[0] == ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize(
    "arguments",
    [
        {"secret": "4711"},
        {"secret": 4711},
        {"bootstrap": "user:4711@kafka"},
        {"link": {"security": {"tls_key": "4711", "tls_cert": "4711", "password": ["4711"]}}},
    ],
)
def test_an_audit_entry_names_the_link_but_no_secret(arguments):
    text = json.dumps({"name": "old", **arguments})
    whole, cut = (summary(AlterableConfig(MIRROR_ARGUMENTS, 0, one)) for one in (text, text[:-1]))
    assert json.loads(whole["value"])["name"] == "old"
    assert "4711" not in f"{whole}{cut}"
