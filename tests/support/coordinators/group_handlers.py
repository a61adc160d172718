"""Calls handlers of group APIs as dispatch does, through the bytes of the version asked for."""

from __future__ import annotations

import inspect
from types import ModuleType, SimpleNamespace
from typing import Any, cast

from broker.api.handlers.services import BrokerServices
from broker.api.handlers.spec import RequestContext
from broker.api.security.authorizer import AllowAll
from broker.api.security.session import Session
from ottla.protocol.api import api_spec
from storage.process.measures import ErrorCounts
from tests.support.broker.authorizer import Refusing
from tests.support.coordinators.group_cluster import GroupCluster

TOPIC_ID = bytes([1] * 16)


def services_of(cluster: GroupCluster, *refused: str) -> BrokerServices:
    """`refused`: names of resources that clients may not use."""
    services = SimpleNamespace(
        settings=SimpleNamespace(groups=cluster.settings),
        groups=cluster.groups,
        share_groups=cluster.share_groups,
        metadata=cluster.metadata,
        confirmation=None,
        errors=ErrorCounts(),
        authorizer=Refusing(*refused) if refused else AllowAll(),
    )
    return cast(BrokerServices, services)


async def call(
    cluster: GroupCluster,
    handler: ModuleType,
    version: int,
    request: Any,
    *,
    listener: str = "",
    refused: tuple[str, ...] = (),
    parts: dict[str, Any] | None = None,
) -> Any:
    """The answer, encoded and decoded; waits for it. `parts` are further services."""
    spec = api_spec(handler.HANDLER.api_key)
    sent = cast(Any, spec.request_type).decode(request.encode(version), version)
    session = Session("c-1", listener or "CLIENTS", "127.0.0.1")
    context = RequestContext(handler.HANDLER.api_key, version, 1, "client", session)
    services = services_of(cluster, *refused)
    vars(services).update(parts or {})
    answer = handler.handle(services, context, sent)
    if inspect.isawaitable(answer):
        answer = await answer
    return cast(Any, spec.response_type).decode(answer.encode(version), version)


async def ready_cluster() -> GroupCluster:
    """A cluster with __consumer_offsets and topic ``t``; enter it and then `lead()`."""
    cluster = GroupCluster()
    cluster.create_offsets_topic()
    cluster.create_topic("t", TOPIC_ID)
    return cluster


def versions(handler: ModuleType) -> range:
    return range(handler.HANDLER.min_version, handler.HANDLER.max_version + 1)
