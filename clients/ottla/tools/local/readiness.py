"""Checks whether a node is ready for a rolling restart to continue, and which problems it has.

The node reports this at `/health/ready`. The request goes directly to the node, not through
`urllib`, which would obey http_proxy: a proxy for the internet does not reach the loopback address
of this machine.
"""

from __future__ import annotations

import json
from contextlib import closing
from http import HTTPStatus

from ottla.client.admin import Admin
from ottla.client.configs import ResourceKind
from ottla.client.connections.cluster import parse_bootstrap
from ottla.client.connections.connection import Connection
from ottla.client.errors import check_code
from ottla.client.inspection.survey import why_unseen, with_known_moves
from ottla.client.options import ClientOptions
from ottla.client.security import Security
from ottla.core.errors import ErrorCode, OttlaError
from ottla.core.health.definitions import lagging_replicas
from ottla.core.health.problems import PROBLEMS_SETTING, ReportedProblem, decode_problems
from ottla.core.health.unseen import UncheckedReason
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import DescribeConfigsResponse
from ottla.tools.local.http_get import http_get

ANSWER_SECONDS_MAX = 5.0
"""How long to wait for a node's response."""
_NO_RESPONSE = "it does not answer"


def why_not_ready(http_address: str, timeout_seconds: float = ANSWER_SECONDS_MAX) -> list[str]:
    """Return the reasons that the node reports, as short sentences, or none if it is ready."""
    try:
        status, body = http_get(http_address, "/health/ready", timeout_seconds)
    except OSError:
        return [_NO_RESPONSE]
    if status == HTTPStatus.OK:
        return []
    try:
        reasons = json.loads(body)["reasons"]
    except ValueError, KeyError, TypeError:
        reasons = []
    return [str(reason) for reason in reasons] or [f"it answers with status {status}"]


def is_serving(http_address: str) -> bool:
    """Return whether a node reports that it serves clients. This needs no login."""
    try:
        return http_get(http_address, "/health/serving", ANSWER_SECONDS_MAX)[0] == HTTPStatus.OK
    except OSError:
        return False


def problems_at(http_address: str, node: str) -> list[ReportedProblem] | None:
    """Return the problems that a node reports on its HTTP port, or None if no node responds."""
    try:
        _, body = http_get(http_address, "/health/ready", ANSWER_SECONDS_MAX)
        listed = json.loads(body).get("problems", ())
        return [ReportedProblem.from_json(node, fields) for fields in listed]
    except OSError, ValueError, KeyError, TypeError, AttributeError:
        return None


def problems_of_broker(
    address: str, broker_id: int, security: Security | None = None
) -> list[ReportedProblem]:
    """Return the problems that a broker reports to a client, or none if they are unknown."""
    report = read_node_problems(address, broker_id, security)
    return [] if isinstance(report, UncheckedReason) else report


def read_node_problems(
    address: str, node_id: int, security: Security | None
) -> list[ReportedProblem] | UncheckedReason:
    """Return the problems of node `node_id`, which must be the broker at `address` or the active
    controller.

    If the problems cannot be read, returns a `UncheckedReason` instead. The request goes directly
    to `address`, since an isolated broker is not in its own metadata.
    """
    resource = DescribeConfigsResource(ResourceKind.BROKER, str(node_id), [PROBLEMS_SETTING])
    options = ClientOptions.make(ANSWER_SECONDS_MAX, security=security)
    try:
        with closing(Connection.open(parse_bootstrap(address)[0], options)) as connection:
            (result,) = connection.request(
                ApiKey.DESCRIBE_CONFIGS, DescribeConfigsRequest([resource]), DescribeConfigsResponse
            ).results
        # INVALID_REQUEST means that the broker knows no such node.
        if result.error_code != ErrorCode.INVALID_REQUEST:
            check_code(result.error_code, f"node {node_id}", result.error_message)
        text = next(
            (entry.value for entry in result.configs if entry.name == PROBLEMS_SETTING), None
        )
        return decode_problems(text, f"node {node_id}") if text else UncheckedReason.OLD_VERSION
    except OttlaError as error:
        return why_unseen(error)
    except ValueError, KeyError, TypeError:
        return UncheckedReason.NO_RESPONSE


def why_broker_not_ready(
    address: str, broker_id: int, security: Security | None = None
) -> list[str]:
    """Return why a broker without an HTTP port is not ready, judged by what clients see."""
    try:
        with Admin(address, timeout_seconds=ANSWER_SECONDS_MAX, security=security) as admin:
            members = {
                broker.broker_id for broker in admin.describe_cluster().brokers if not broker.fenced
            }
            lag_reasons = [
                f"the replica of {topic.name}-{partition.index} is not in its ISR"
                for topic in with_known_moves(admin, admin.list_topics(internal=True))
                for partition in topic.partitions
                if broker_id in lagging_replicas(partition)
            ]
    except OttlaError:
        return [_NO_RESPONSE]
    return lag_reasons if broker_id in members else ["the broker is fenced"]
