"""One module for each Kafka API, or for a family of APIs that the broker refuses.

`handlers` returns the table of supported APIs. The module of a rare API is loaded by the first
request that needs it, or some seconds after the start (`load_later`).

A node that publishes no metrics accepts none from clients, and does not offer the APIs for them
(KIP-714).
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from broker.api.handlers import (
    fetch,
    find_coordinator,
    heartbeat,
    join_group,
    leave_group,
    list_offsets,
    metadata,
    offset_commit,
    offset_fetch,
    produce,
    sync_group,
)
from broker.api.handlers.api_versions import api_versions_handler
from broker.api.handlers.spec import Handler, HandlerSpec, RareHandler
from broker.coordinators.groups.all_kinds import all_kinds
from ottla.protocol.api import ApiKey
from storage.process.interpreter import compute_in_thread

logger = logging.getLogger(__name__)

LATER_SECONDS: Final = 5.0
PAUSE_SECONDS: Final = 0.02
"""The pause after each rare handler is loaded. Loading all at once would delay clients by 50 ms."""

_OTHERS: Final[tuple[Handler, ...]] = (
    produce.HANDLER,
    fetch.HANDLER,
    list_offsets.HANDLER,
    metadata.HANDLER,
    find_coordinator.HANDLER,
    join_group.HANDLER,
    sync_group.HANDLER,
    heartbeat.HANDLER,
    leave_group.HANDLER,
    offset_commit.HANDLER,
    offset_fetch.HANDLER,
    RareHandler(ApiKey.CONSUMER_GROUP_HEARTBEAT),
    RareHandler(ApiKey.CONSUMER_GROUP_DESCRIBE),
    RareHandler(ApiKey.STREAMS_GROUP_HEARTBEAT),
    RareHandler(ApiKey.STREAMS_GROUP_DESCRIBE),
    RareHandler(ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE),
    RareHandler(ApiKey.SHARE_GROUP_HEARTBEAT),
    RareHandler(ApiKey.SHARE_GROUP_DESCRIBE),
    RareHandler(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS),
    RareHandler(ApiKey.ALTER_SHARE_GROUP_OFFSETS),
    RareHandler(ApiKey.DELETE_SHARE_GROUP_OFFSETS),
    RareHandler(ApiKey.SHARE_FETCH),
    RareHandler(ApiKey.SHARE_ACKNOWLEDGE),
    RareHandler(ApiKey.DESCRIBE_GROUPS),
    RareHandler(ApiKey.LIST_GROUPS),
    RareHandler(ApiKey.DELETE_GROUPS),
    RareHandler(ApiKey.OFFSET_DELETE),
    RareHandler(ApiKey.CREATE_TOPICS),
    RareHandler(ApiKey.DELETE_TOPICS),
    RareHandler(ApiKey.DELETE_RECORDS),
    RareHandler(ApiKey.CREATE_PARTITIONS),
    RareHandler(ApiKey.DESCRIBE_CONFIGS),
    RareHandler(ApiKey.ALTER_CONFIGS),
    RareHandler(ApiKey.INCREMENTAL_ALTER_CONFIGS),
    RareHandler(ApiKey.LIST_CONFIG_RESOURCES),
    RareHandler(ApiKey.DESCRIBE_CLIENT_QUOTAS),
    RareHandler(ApiKey.ALTER_CLIENT_QUOTAS),
    RareHandler(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS),
    RareHandler(ApiKey.ALTER_USER_SCRAM_CREDENTIALS),
    RareHandler(ApiKey.DESCRIBE_CLUSTER),
    RareHandler(ApiKey.DESCRIBE_LOG_DIRS),
    RareHandler(ApiKey.ALTER_REPLICA_LOG_DIRS),
    RareHandler(ApiKey.ALTER_PARTITION_REASSIGNMENTS),
    RareHandler(ApiKey.LIST_PARTITION_REASSIGNMENTS),
    RareHandler(ApiKey.ELECT_LEADERS),
    RareHandler(ApiKey.UNREGISTER_BROKER),
    RareHandler(ApiKey.DESCRIBE_TOPIC_PARTITIONS),
    RareHandler(ApiKey.UPDATE_FEATURES),
    RareHandler(ApiKey.INIT_PRODUCER_ID),
    RareHandler(ApiKey.ADD_PARTITIONS_TO_TXN),
    RareHandler(ApiKey.ADD_OFFSETS_TO_TXN),
    RareHandler(ApiKey.TXN_OFFSET_COMMIT),
    RareHandler(ApiKey.END_TXN),
    RareHandler(ApiKey.WRITE_TXN_MARKERS),
    RareHandler(ApiKey.DESCRIBE_PRODUCERS),
    RareHandler(ApiKey.DESCRIBE_TRANSACTIONS),
    RareHandler(ApiKey.LIST_TRANSACTIONS),
    RareHandler(ApiKey.OFFSET_FOR_LEADER_EPOCH),
    RareHandler(ApiKey.DESCRIBE_QUORUM),
    RareHandler(ApiKey.ADD_RAFT_VOTER),
    RareHandler(ApiKey.REMOVE_RAFT_VOTER),
    RareHandler(ApiKey.UNREGISTER_CONTROLLER),
    RareHandler(ApiKey.DESCRIBE_ACLS, "acls"),
    RareHandler(ApiKey.CREATE_ACLS, "acls"),
    RareHandler(ApiKey.DELETE_ACLS, "acls"),
    RareHandler(ApiKey.CREATE_DELEGATION_TOKEN, "delegation_tokens"),
    RareHandler(ApiKey.RENEW_DELEGATION_TOKEN, "delegation_tokens"),
    RareHandler(ApiKey.EXPIRE_DELEGATION_TOKEN, "delegation_tokens"),
    RareHandler(ApiKey.DESCRIBE_DELEGATION_TOKEN, "delegation_tokens"),
    RareHandler(ApiKey.OTTLA_CALL),
    RareHandler(ApiKey.SASL_HANDSHAKE, "sasl"),
    RareHandler(ApiKey.SASL_AUTHENTICATE, "sasl"),
)

_TELEMETRY: Final = (
    RareHandler(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS),
    RareHandler(ApiKey.PUSH_TELEMETRY),
)


def handlers(*, telemetry: bool) -> tuple[Handler, ...]:
    """Return the handlers of a node, with or without those of client telemetry.

    ApiVersions reports no other APIs.
    """
    others = (*_OTHERS, *_TELEMETRY) if telemetry else _OTHERS
    return (*others, api_versions_handler(others))


async def load_later() -> None:
    """Load the modules that no request has needed yet, once the node is no longer busy starting.

    The first request for such an API then causes no import, which would delay other clients.
    """
    await asyncio.sleep(LATER_SECONDS)
    for handler in handlers(telemetry=True):
        try:
            await compute_in_thread(handler.load)
        except Exception:
            # The node serves all other APIs. A request for this one tries again.
            logger.exception("cannot load the handler of %s", handler.api_key.name)
        if isinstance(handler, RareHandler):
            await asyncio.sleep(PAUSE_SECONDS)
    try:
        await compute_in_thread(all_kinds)
    except Exception:
        logger.exception("cannot load the rare kinds of groups")


def load_all() -> tuple[HandlerSpec, ...]:
    """Return all handlers, with the modules of rare APIs loaded."""
    return tuple(handler.load() for handler in handlers(telemetry=True))
