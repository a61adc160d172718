"""One module for each Kafka API, or for a family of APIs that the broker refuses.

`handlers` returns the table of supported APIs. The module of a rare API is loaded by the first
request that needs it, or some seconds after the start (`preload_handlers`). The nodes of a local
cluster may skip the preloading (broker/node/launcher.py).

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
from broker.api.handlers.spec import Handler, HandlerSpec, LazyHandler
from broker.coordinators.groups.all_kinds import all_kinds
from ottla.protocol.api import ApiKey
from storage.process.interpreter import compute_in_thread, import_in_thread

logger = logging.getLogger(__name__)

PRELOAD_DELAY_SECONDS: Final = 5.0
PRELOAD_PAUSE_SECONDS: Final = 0.02
"""The pause after each rare handler is loaded. Loading all at once would delay clients by 50 ms."""
_PRELOADED_MODULES: Final = (
    "broker.api.audit.audit",
    "broker.api.configs.host",
    "broker.api.handlers.calls.serving",
    "broker.api.handlers.calls.user",
    "broker.schemas.follower",
    "broker.schemas.store",
    "broker.schemas.validation",
    "broker.shares.state.machine",
    "encodings.utf_16_be",  # for Java's hash of a group id
    "greenlet",
)
"""Modules that requests need, but that no handler imports."""

_STANDARD_HANDLERS: Final[tuple[Handler, ...]] = (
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
    LazyHandler(ApiKey.CONSUMER_GROUP_HEARTBEAT),
    LazyHandler(ApiKey.CONSUMER_GROUP_DESCRIBE),
    LazyHandler(ApiKey.STREAMS_GROUP_HEARTBEAT),
    LazyHandler(ApiKey.STREAMS_GROUP_DESCRIBE),
    LazyHandler(ApiKey.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE),
    LazyHandler(ApiKey.SHARE_GROUP_HEARTBEAT),
    LazyHandler(ApiKey.SHARE_GROUP_DESCRIBE),
    LazyHandler(ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS),
    LazyHandler(ApiKey.ALTER_SHARE_GROUP_OFFSETS),
    LazyHandler(ApiKey.DELETE_SHARE_GROUP_OFFSETS),
    LazyHandler(ApiKey.SHARE_FETCH),
    LazyHandler(ApiKey.SHARE_ACKNOWLEDGE),
    LazyHandler(ApiKey.DESCRIBE_GROUPS),
    LazyHandler(ApiKey.LIST_GROUPS),
    LazyHandler(ApiKey.DELETE_GROUPS),
    LazyHandler(ApiKey.OFFSET_DELETE),
    LazyHandler(ApiKey.CREATE_TOPICS),
    LazyHandler(ApiKey.DELETE_TOPICS),
    LazyHandler(ApiKey.DELETE_RECORDS),
    LazyHandler(ApiKey.CREATE_PARTITIONS),
    LazyHandler(ApiKey.DESCRIBE_CONFIGS),
    LazyHandler(ApiKey.ALTER_CONFIGS),
    LazyHandler(ApiKey.INCREMENTAL_ALTER_CONFIGS),
    LazyHandler(ApiKey.LIST_CONFIG_RESOURCES),
    LazyHandler(ApiKey.DESCRIBE_CLIENT_QUOTAS),
    LazyHandler(ApiKey.ALTER_CLIENT_QUOTAS),
    LazyHandler(ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS),
    LazyHandler(ApiKey.ALTER_USER_SCRAM_CREDENTIALS),
    LazyHandler(ApiKey.DESCRIBE_CLUSTER),
    LazyHandler(ApiKey.DESCRIBE_LOG_DIRS),
    LazyHandler(ApiKey.ALTER_REPLICA_LOG_DIRS),
    LazyHandler(ApiKey.ALTER_PARTITION_REASSIGNMENTS),
    LazyHandler(ApiKey.LIST_PARTITION_REASSIGNMENTS),
    LazyHandler(ApiKey.ELECT_LEADERS),
    LazyHandler(ApiKey.UNREGISTER_BROKER),
    LazyHandler(ApiKey.DESCRIBE_TOPIC_PARTITIONS),
    LazyHandler(ApiKey.UPDATE_FEATURES),
    LazyHandler(ApiKey.INIT_PRODUCER_ID),
    LazyHandler(ApiKey.ADD_PARTITIONS_TO_TXN),
    LazyHandler(ApiKey.ADD_OFFSETS_TO_TXN),
    LazyHandler(ApiKey.TXN_OFFSET_COMMIT),
    LazyHandler(ApiKey.END_TXN),
    LazyHandler(ApiKey.WRITE_TXN_MARKERS),
    LazyHandler(ApiKey.DESCRIBE_PRODUCERS),
    LazyHandler(ApiKey.DESCRIBE_TRANSACTIONS),
    LazyHandler(ApiKey.LIST_TRANSACTIONS),
    LazyHandler(ApiKey.OFFSET_FOR_LEADER_EPOCH),
    LazyHandler(ApiKey.DESCRIBE_QUORUM),
    LazyHandler(ApiKey.ADD_RAFT_VOTER),
    LazyHandler(ApiKey.REMOVE_RAFT_VOTER),
    LazyHandler(ApiKey.UNREGISTER_CONTROLLER),
    LazyHandler(ApiKey.DESCRIBE_ACLS, "acls"),
    LazyHandler(ApiKey.CREATE_ACLS, "acls"),
    LazyHandler(ApiKey.DELETE_ACLS, "acls"),
    LazyHandler(ApiKey.CREATE_DELEGATION_TOKEN, "delegation_tokens"),
    LazyHandler(ApiKey.RENEW_DELEGATION_TOKEN, "delegation_tokens"),
    LazyHandler(ApiKey.EXPIRE_DELEGATION_TOKEN, "delegation_tokens"),
    LazyHandler(ApiKey.DESCRIBE_DELEGATION_TOKEN, "delegation_tokens"),
    LazyHandler(ApiKey.OTTLA_CALL),
    LazyHandler(ApiKey.SASL_HANDSHAKE, "sasl"),
    LazyHandler(ApiKey.SASL_AUTHENTICATE, "sasl"),
)

_TELEMETRY_HANDLERS: Final = (
    LazyHandler(ApiKey.GET_TELEMETRY_SUBSCRIPTIONS),
    LazyHandler(ApiKey.PUSH_TELEMETRY),
)


def handlers(*, telemetry: bool) -> tuple[Handler, ...]:
    """Return the handlers of a node, with or without those of client telemetry.

    ApiVersions reports no other APIs.
    """
    others = (*_STANDARD_HANDLERS, *_TELEMETRY_HANDLERS) if telemetry else _STANDARD_HANDLERS
    return (*others, api_versions_handler(others))


async def preload_handlers() -> None:
    """Load the modules that no request has needed yet, once the node is no longer busy starting.

    The first request for such an API then causes no import, which would delay other clients.
    """
    await asyncio.sleep(PRELOAD_DELAY_SECONDS)
    for handler in handlers(telemetry=True):
        try:
            await compute_in_thread(handler.load)
        except Exception:
            # The node serves all other APIs. A request for the failed API retries the import.
            logger.exception("cannot load the handler of %s", handler.api_key.name)
        if isinstance(handler, LazyHandler):
            await asyncio.sleep(PRELOAD_PAUSE_SECONDS)
    try:
        # `all_kinds` imports the code of every kind of group.
        await compute_in_thread(all_kinds)
    except Exception:
        logger.exception("cannot load the rare kinds of groups")
    for name in _PRELOADED_MODULES:
        try:
            await import_in_thread(name)
        except Exception:
            logger.exception("cannot load %s", name)


def load_all_handlers() -> tuple[HandlerSpec, ...]:
    """Return all handlers, with the modules of rare APIs loaded."""
    return tuple(handler.load() for handler in handlers(telemetry=True))
