"""Serves the admin request that lists the deleted topics that can still be undeleted.

A client sees the topics that it has deleted itself, and an administrator sees all
(handlers/deleted_topics.py). Both also need Describe on the topic, or Delete on the cluster. `Work`
runs the listing in slices, between which other tasks run.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.handlers.deleted_topics import is_administrator
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from controller.decisions.deletion_commands import erased_partition_count
from ottla.core.identifiers import uuid_text
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.lookups import DeletedTopic
from storage.process.slicing import Work, paced
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session

_DESCRIBE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE, ResourceType.TOPIC, or_cluster_operation=Operation.DELETE
)


async def list_deleted_topics(
    context: CallContext, arguments: NoArguments
) -> tuple[DeletedTopic, ...]:
    return await Work(partial(deleted_topics, context.services, context.session))


def deleted_topics(services: BrokerServices, session: Session) -> tuple[DeletedTopic, ...]:
    """Return the topics that are kept for an undeletion, and that the client may see."""
    state = services.metadata.state
    may_describe = PermissionChecker(services.authorizer, session, _DESCRIBE_TOPIC_ACCESS)
    sees_all = is_administrator(services, session)
    return tuple(
        DeletedTopic(
            topic.name,
            uuid_text(topic.topic_id),
            len(state.deleted_partitions[topic.topic_id]),
            undeletion.deleted_timestamp_ms,
            undeletion.until_timestamp_ms,
            erased_partition_count(state.deleted_partitions[topic.topic_id], undeletion),
        )
        for topic, undeletion in paced([*state.undeletable_topics()])
        if topic.topic_id in state.deleted_partitions
        and (sees_all or undeletion.deleted_by == session.principal)
        and may_describe.covers(topic.name)
    )


HANDLERS = (CallHandler(table.DELETED_LIST, list_deleted_topics),)
