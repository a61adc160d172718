"""A request that names more than one command may hold is refused before any work is done for it."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from broker.api.handlers import (
    alter_client_quotas,
    alter_configs,
    create_partitions,
    create_topics,
    incremental_alter_configs,
)
from controller.decisions.bounds import ITEMS_PER_COMMAND_MAX
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.messages import alter_client_quotas_request as quotas
from ottla.protocol.messages import alter_configs_request as old_configs
from ottla.protocol.messages import create_partitions_request as partitions
from ottla.protocol.messages import create_topics_request as topics
from ottla.protocol.messages import incremental_alter_configs_request as configs
from tests.support.broker.fake_broker import FakeBroker

TOO_MANY = ITEMS_PER_COMMAND_MAX + 1


@pytest.mark.parametrize(
    ("handler", "request_", "kind"),
    [
        (
            create_topics.HANDLER,
            topics.CreateTopicsRequest([topics.CreatableTopic("t", 1, 1, [], [])] * TOO_MANY),
            "topics",
        ),
        (
            create_partitions.HANDLER,
            partitions.CreatePartitionsRequest(
                [partitions.CreatePartitionsTopic("t", 2, None)] * TOO_MANY
            ),
            "topics",
        ),
        (
            alter_client_quotas.HANDLER,
            quotas.AlterClientQuotasRequest([quotas.EntryData([], [])] * TOO_MANY),
            "entities",
        ),
        (
            incremental_alter_configs.HANDLER,
            configs.IncrementalAlterConfigsRequest(
                [configs.AlterConfigsResource(2, "t", [])] * TOO_MANY
            ),
            "resources",
        ),
        (
            alter_configs.HANDLER,
            old_configs.AlterConfigsRequest(
                [old_configs.AlterConfigsResource(2, "t", [])] * TOO_MANY
            ),
            "resources",
        ),
    ],
)
def test_too_many_items_are_a_violation_of_the_policy(
    fake_broker: FakeBroker, handler: Any, request_: Any, kind: str
) -> None:
    context = fake_broker.context(handler.api_key, handler.max_version)
    with pytest.raises(ProtocolError, match=f"10001 {kind}; at most 10000 are allowed") as refusal:
        asyncio.run(handler.handle(fake_broker.services, context, request_))
    assert refusal.value.code == ErrorCode.POLICY_VIOLATION
    assert fake_broker.controller.calls == []
