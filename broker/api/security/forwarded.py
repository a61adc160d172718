"""Lists the APIs that a broker forwards to the controller, and how long they wait for fresh ACLs.

The controller does not know the client, so the broker's authorization is the only one. A broker's
metadata can be behind: it may lack a new topic, a new DENY entry or the removal of an ALLOW entry.
A broker with an authorizer therefore waits until its metadata has caught up with the controller's
before it checks the rights of such a request (SAFETY.md, rule 26). Metadata and
StreamsGroupHeartbeat also wait like this before they create topics.

Reads, writes and the requests of coordinators must work without a controller. They use the broker's
own metadata, and never act on a topic whose name the broker does not know.
"""

from __future__ import annotations

from typing import Any, Final

from broker.control.commands import clamp_client_timeout_ms
from ottla.protocol.api import ApiKey

FORWARDED_APIS: Final = frozenset(
    {
        ApiKey.ADD_RAFT_VOTER,
        ApiKey.ALTER_CLIENT_QUOTAS,
        ApiKey.ALTER_CONFIGS,
        ApiKey.ALTER_PARTITION_REASSIGNMENTS,
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        ApiKey.CREATE_ACLS,
        ApiKey.CREATE_DELEGATION_TOKEN,
        ApiKey.CREATE_PARTITIONS,
        ApiKey.CREATE_TOPICS,
        ApiKey.DELETE_ACLS,
        ApiKey.DELETE_TOPICS,
        ApiKey.ELECT_LEADERS,
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        ApiKey.OTTLA_CALL,
        ApiKey.REMOVE_RAFT_VOTER,
        ApiKey.UNREGISTER_BROKER,
        ApiKey.UNREGISTER_CONTROLLER,
        ApiKey.UPDATE_FEATURES,
    }
)
"""The APIs whose changes the controller makes. Renewing and expiring a delegation token are not
among them, because the controller itself decides who may do that.
"""
DEFAULT_METADATA_WAIT_MS: Final = 30_000
"""How long a request without its own time-out waits for current metadata."""
ON_DEMAND_CATCH_UP_MS: Final = 2_000
"""How long a request waits for current metadata before it creates topics on demand. If the wait
times out, the client retries.
"""


def metadata_wait_ms(request: Any) -> int:
    """Return how long a forwarded request waits for current metadata."""
    return clamp_client_timeout_ms(getattr(request, "timeout_ms", DEFAULT_METADATA_WAIT_MS))
