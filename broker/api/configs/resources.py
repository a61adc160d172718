"""The resources that have settings: their types, their names, and the rights to use them.

A request identifies a resource by its type and name. The name of a broker is its id, and an empty
name means all brokers. A group can have settings before it exists. For client metrics (KIP-714),
the name is that of the subscription. The resource that holds a broker's loggers is also named by
the broker's id.
"""

from __future__ import annotations

from typing import Final

from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import Authorizer
from broker.api.security.permissions import PermissionChecker
from broker.api.security.session import Session
from controller.metadata.state import BROKER, CLIENT_METRICS, GROUP, TOPIC
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import topic_name_fault

TOPIC_TYPE: Final = 2
BROKER_TYPE: Final = 4
BROKER_LOGGER_TYPE: Final = 8
CLIENT_METRICS_TYPE: Final = 16
GROUP_TYPE: Final = 32

KINDS_BY_TYPE: Final = {
    TOPIC_TYPE: TOPIC,
    BROKER_TYPE: BROKER,
    BROKER_LOGGER_TYPE: "broker-logger",
    CLIENT_METRICS_TYPE: CLIENT_METRICS,
    GROUP_TYPE: GROUP,
}
"""The types of resources that have settings here, by Kafka's number (ConfigResource.Type)."""


def resource_kind_of(resource_type: int) -> str:
    """Return Ottla's name for one of Kafka's numeric resource types.

    Raises INVALID_REQUEST if the type has no settings here.
    """
    try:
        return KINDS_BY_TYPE[resource_type]
    except KeyError:
        supported_types = ", ".join(f"{kind} ({number})" for number, kind in KINDS_BY_TYPE.items())
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"resource type {resource_type} has no settings here; these have: {supported_types}",
        ) from None


def access_to_configs(operation: Operation) -> tuple[RequiredAccess, ...]:
    """Return the rights for a request that applies `operation` to the settings of any resource."""
    return tuple(
        RequiredAccess(operation, resource, checked_by_handler=True, note=f"Settings of {whose}.")
        for resource, whose in (
            (ResourceType.TOPIC, "topics"),
            (ResourceType.GROUP, "groups"),
            (ResourceType.CLUSTER, "brokers, their loggers, and subscriptions to client metrics"),
        )
    )


def check_access(
    authorizer: Authorizer, session: Session, operation: Operation, resource_type: int, name: str
) -> None:
    """Raise TOPIC_, GROUP_ or CLUSTER_AUTHORIZATION_FAILED if the client lacks the right.

    Brokers, loggers and subscriptions need the right on the cluster resource.
    """
    acl_resource_type = {TOPIC_TYPE: ResourceType.TOPIC, GROUP_TYPE: ResourceType.GROUP}.get(
        resource_type
    )
    if acl_resource_type is None:
        acl_resource_type, name = ResourceType.CLUSTER, CLUSTER_NAME
    PermissionChecker(authorizer, session, RequiredAccess(operation, acl_resource_type)).check(name)


def check_name(resource_type: int, name: str) -> None:
    """Raise INVALID_TOPIC_EXCEPTION or INVALID_REQUEST if a resource cannot have this name."""
    if resource_type == TOPIC_TYPE and (fault := topic_name_fault(name)) is not None:
        raise ProtocolError(ErrorCode.INVALID_TOPIC_EXCEPTION, fault)
    if resource_type == GROUP_TYPE and not name:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            "the name of the group is empty; settings cannot apply to all groups",
        )
    if resource_type == CLIENT_METRICS_TYPE and not name:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "the name of the subscription is empty")
