"""Calls to the scrubber: their rights and their arguments."""

import asyncio
import json
from types import SimpleNamespace

import pytest

from broker.api.handlers import incremental_alter_configs
from broker.api.security.access import CLUSTER_NAME, Operation
from broker.repair.status import RangeState
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.scrub import Action
from ottla.protocol.extensions.archive_names import SCRUB, SCRUB_ARGUMENTS
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from tests.support.broker.authorizer import Refusing

RANGE = SimpleNamespace(
    topic="t", partition=0, base_offset=5, end_offset=8, state=RangeState.NO_COPY, reason=""
)


class CountingParts:
    """The scrubber and the repair service."""

    directories = ()
    changes = 0

    def start(self, *_):
        self.changes += 1

    stop = reset_count = start

    async def wait_until_saved(self):
        pass

    def retry_now(self):
        pass

    def ranges(self):
        return [RANGE]

    async def give_up(self, *_, is_trial, **__):
        self.changes += not is_trial
        return [range(5, 8)]


def call(broker, action, is_trial=False, **arguments):
    """Return the error code and the number of changes."""
    parts = broker.services.scrubber = broker.services.repair = CountingParts()
    text = json.dumps({"topic": "t", "partition": 0, "offset": 7} | arguments)
    resource = AlterConfigsResource(4, SCRUB + action, [AlterableConfig(SCRUB_ARGUMENTS, 0, text)])
    request = IncrementalAlterConfigsRequest([resource], is_trial)
    context = broker.context(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1)
    response = asyncio.run(incremental_alter_configs.handle(broker.services, context, request))
    return response.responses[0].error_code, parts.changes


@pytest.mark.parametrize("action", Action)
def test_a_change_needs_alter_on_the_cluster_and_a_trial_changes_nothing(fake_broker, action):
    assert call(fake_broker, action) == (0, action != Action.STATUS)
    assert call(fake_broker, action, is_trial=True) == (0, 0)
    needed = Operation.DESCRIBE if action == Action.STATUS else Operation.ALTER
    fake_broker.services.authorizer = Refusing((needed, CLUSTER_NAME))
    assert call(fake_broker, action) == (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, 0)


def test_giving_up_needs_delete_on_the_topic(fake_broker):
    fake_broker.services.authorizer = Refusing((Operation.DELETE, "t"))
    assert call(fake_broker, Action.GIVE_UP) == (ErrorCode.TOPIC_AUTHORIZATION_FAILED, 0)


def test_one_call_gives_up_all_ranges_of_one_partition(fake_broker, monkeypatch):
    others = [{"base_offset": 20, "end_offset": 30}, {"partition": 1}, {"topic": "other"}]
    ranges = [RANGE, *(SimpleNamespace(**vars(RANGE) | changes) for changes in others)]
    monkeypatch.setattr(CountingParts, "ranges", lambda _: ranges)
    assert call(fake_broker, Action.GIVE_UP, offset=None, all_ranges=True) == (0, 2)


def test_wrong_arguments_give_nothing_up(fake_broker):
    for wrong in ({"offset": 8}, {"offset": 4}, {"partition": 1}, {"topic": None}):
        assert call(fake_broker, Action.GIVE_UP, **wrong) == (0, 0)
    for wrong in ({"offset": None}, {"offset": "7"}, {"marker": "maybe"}):
        assert call(fake_broker, Action.GIVE_UP, **wrong) == (ErrorCode.INVALID_REQUEST, 0)
    assert call(fake_broker, "other") == (ErrorCode.INVALID_REQUEST, 0)


def test_the_damage_of_a_hidden_topic_is_reported_without_its_name(fake_broker):
    services = fake_broker.services
    services.scrubber = services.repair = CountingParts()
    services.authorizer = Refusing((Operation.DESCRIBE, "t"), (Operation.ALTER, CLUSTER_NAME))
    resource = AlterConfigsResource(
        4, SCRUB + "status", [AlterableConfig(SCRUB_ARGUMENTS, 0, "{}")]
    )
    request = IncrementalAlterConfigsRequest([resource], True)
    context = fake_broker.context(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1)
    (result,) = asyncio.run(incremental_alter_configs.handle(services, context, request)).responses
    assert [one["topic"] for one in json.loads(result.error_message)["damage"]] == ["<hidden>"]
