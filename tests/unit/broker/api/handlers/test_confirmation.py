"""The call `serve-reads`: its rights and its refusals."""

import asyncio

import pytest

from broker.api.handlers import incremental_alter_configs
from broker.api.security.access import CLUSTER_NAME, Operation
from broker.confirmation.verdict import PeerReport, Verdict
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.extensions.archive_names import CONFIRMATION
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from tests.support.broker.authorizer import Refusing

OFFSET = 10


class InDoubt:
    def __init__(self, reports, is_isolated):
        self.verdict = Verdict(
            1, OFFSET, reports, has_minority_of_responses=True, is_cut_off=is_isolated
        )
        self.has_operator_override = False

    def is_confirmed(self):
        return False

    async def wait(self, *, is_read):
        return self.verdict

    def problems(self):
        return iter(())

    def declare_silent_brokers_dead(self):
        self.has_operator_override = True


def call(broker, action="serve-reads", *, is_trial=False, reports=None, is_isolated=True):
    """Return the error code, and whether the broker counts the silent ones as dead."""
    confirmation = broker.services.confirmation = InDoubt(reports or {}, is_isolated)
    resource = AlterConfigsResource(4, CONFIRMATION + action, [])
    request = IncrementalAlterConfigsRequest([resource], is_trial)
    context = broker.context(ApiKey.INCREMENTAL_ALTER_CONFIGS, 1)
    response = asyncio.run(incremental_alter_configs.handle(broker.services, context, request))
    return response.responses[0].error_code, confirmation.has_operator_override


@pytest.mark.parametrize("is_trial", [False, True])
def test_the_change_needs_alter_on_the_cluster_and_a_trial_needs_describe(fake_broker, is_trial):
    assert call(fake_broker, is_trial=is_trial) == (0, not is_trial)
    needed = Operation.DESCRIBE if is_trial else Operation.ALTER
    fake_broker.services.authorizer = Refusing((needed, CLUSTER_NAME))
    assert call(fake_broker, is_trial=is_trial) == (ErrorCode.CLUSTER_AUTHORIZATION_FAILED, False)


def test_a_broker_refuses_if_it_is_fenced_or_not_isolated(fake_broker):
    refused = (ErrorCode.INVALID_REQUEST, False)
    assert call(fake_broker, is_isolated=False) == refused
    assert call(fake_broker, reports={2: PeerReport(OFFSET, is_fenced=True)}) == refused
    assert call(fake_broker, "other") == refused


def test_the_older_metadata_of_another_broker_does_not_prove_a_fencing(fake_broker):
    assert call(fake_broker, reports={2: PeerReport(OFFSET - 1, is_fenced=True)}) == (0, True)
