"""Checks a CreateTopics request that undeletes a topic
(`ottla.protocol.extensions.deleted_topics`).

Ottla can keep a deleted topic for a while. To recover it, a client creates a topic whose setting
`UNDELETE` is the id of the deleted topic. The client needs these rights:

    to undelete it                Create on the name that it gets, Delete on the name that it had
    under another name            also Read on the name that it had, since other rights apply then

Delete on the cluster counts as Delete on every topic, as in DeleteTopics.

Rights belong to names, and a deleted topic's name is free for somebody else. So the client must
also be the principal who deleted the topic, or an *administrator*: a client with Alter on the
cluster, which can grant itself every right.
"""

from __future__ import annotations

from typing import Final

from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.control.requests import NewTopic, TopicToUndelete
from controller.decisions.deletion_commands import foreign_deletion_error, not_undeletable_error
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import uuid_from_text
from ottla.protocol.extensions.deleted_topics import UNDELETE
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session

_DELETE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.DELETE, ResourceType.TOPIC, or_cluster_operation=Operation.DELETE
)
_READ: Final = RequiredAccess(Operation.READ, ResourceType.TOPIC)


def is_administrator(services: BrokerServices, session: Session) -> bool:
    """Return whether the client may list and undelete the topics that others have deleted."""
    return services.authorizer.allows(session, Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME)


def authorize_undelete_request(
    services: BrokerServices, session: Session, topic: NewTopic
) -> NewTopic:
    """Check the client's rights, and convert a topic with the setting `UNDELETE` to an undeletion.

    If this broker's metadata does not list the topic as deleted, the rights on its former name
    cannot be checked. The request is then refused, and not forwarded to the controller (SAFETY.md,
    rule 26). Raises INVALID_REQUEST, INVALID_CONFIG, TOPIC_ALREADY_EXISTS or
    TOPIC_AUTHORIZATION_FAILED.
    """
    if topic != NewTopic(topic.name, configs={UNDELETE: topic.configs[UNDELETE]}):
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST,
            f"with {UNDELETE}, the topic gets its former partitions and settings: give no others",
        )
    try:
        topic_id = uuid_from_text(topic.configs[UNDELETE] or "")
    except ValueError:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG, f"{UNDELETE} must be a topic id of 22 characters"
        ) from None
    state = services.metadata.state
    if state.topic_ids.get(topic.name) == topic_id:
        raise ProtocolError(ErrorCode.TOPIC_ALREADY_EXISTS, f"topic '{topic.name}' is not deleted")
    deleted = state.deleted_topics.get(topic_id)
    if deleted is None or deleted.undeletion is None:
        raise not_undeletable_error(topic_id)
    former_name = deleted.name
    PermissionChecker(services.authorizer, session, _DELETE_TOPIC_ACCESS).check(former_name)
    if former_name != topic.name:
        PermissionChecker(services.authorizer, session, _READ).check(former_name)
    # The controller compares the principal again, since this broker's metadata may be behind.
    deleted_by = "" if is_administrator(services, session) else session.principal
    if deleted_by not in ("", deleted.undeletion.deleted_by):
        raise foreign_deletion_error()
    count = len(state.deleted_partitions[topic_id])
    return NewTopic(topic.name, count, undelete=TopicToUndelete(topic_id, former_name, deleted_by))
