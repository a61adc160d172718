"""Removes a member from its group when the member's own consumer cannot reach the coordinator.

Otherwise the member would keep its partitions until its session expires. librdkafka can only leave
through the consumer that joined, so Ottla's own client sends the request.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, Final

from ottla.app.codecs.cluster_registry import admin_of, security_of
from ottla.client.connections.coordinator import GroupCoordinatorLink
from ottla.core.errors import ConfigError, OttlaError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.consumer_group_heartbeat_request import ConsumerGroupHeartbeatRequest
from ottla.protocol.messages.consumer_group_heartbeat_response import ConsumerGroupHeartbeatResponse
from ottla.protocol.messages.leave_group_request import LeaveGroupRequest, MemberIdentity
from ottla.protocol.messages.leave_group_response import LeaveGroupResponse

logger = logging.getLogger("ottla.app")

_LEAVING_EPOCH: Final = -1
_LEAVING_STATIC_EPOCH: Final = -2
"""A static member keeps its partitions for the next member with its instance id (KIP-848)."""


def leave_group(settings: Mapping[str, Any], member_id: str) -> None:
    """Leave as the consumer with these settings would. This blocks, and only logs a failure."""
    group, instance_id = settings["group.id"], settings.get("group.instance.id")
    is_classic = settings.get("group.protocol") != "consumer"
    if is_classic and instance_id:  # the next member with this id replaces the old one
        return
    epoch = _LEAVING_STATIC_EPOCH if instance_id else _LEAVING_EPOCH

    def attempt() -> None:
        if is_classic:
            leave = LeaveGroupRequest(group, "", [MemberIdentity(member_id)])
            link.check(link.ask(ApiKey.LEAVE_GROUP, leave, LeaveGroupResponse).error_code)
        else:
            heartbeat = ConsumerGroupHeartbeatRequest(group, member_id, epoch, instance_id)
            key = ApiKey.CONSUMER_GROUP_HEARTBEAT
            link.check(link.ask(key, heartbeat, ConsumerGroupHeartbeatResponse).error_code)

    try:
        with admin_of(settings, security_of(settings)) as admin:
            # The link finds the group's coordinator, and `ask` sends it a request.
            link = GroupCoordinatorLink(admin.cluster, group)
            try:
                admin.cluster.retry(f"leaving {link.subject}", attempt)
            finally:
                link.forget()
    except (OttlaError, OSError) as error:
        reason = "only librdkafka can log in" if isinstance(error, ConfigError) else error
        logger.info("the old member of group %r stays until its session expires: %s", group, reason)
