"""Tells a client whether ACLs hide entries of a list from it (`ottla.protocol.extensions.hidden`).

Kafka's lists silently omit what a user may not describe. A command that acts on "all" entries must
know whether it has seen them all. The result is true or false, and never reveals a name.

The question about each list needs a right that the asking command needs anyway:

    topics                      Describe on the cluster
    offsets, share-offsets      Describe on the group
    transactions                Describe on the topic __transaction_state
"""

from __future__ import annotations

from collections.abc import Iterable

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.groups.requests import FetchRequest
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.lookups import HiddenQuestion
from ottla.protocol.extensions.hidden import Listing
from storage.process.slicing import paced, run_coroutine
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session


async def report_whether_acls_hide_entries(context: CallContext, question: HiddenQuestion) -> bool:
    return await run_coroutine(has_hidden_entries(context.services, context.session, question))


async def has_hidden_entries(
    services: BrokerServices, session: Session, question: HiddenQuestion
) -> bool:
    """Return whether the list has an entry that the user may not describe.

    `question.subject` is a group id for offsets, and a producer id for transactions.
    """

    def describe_permission(kind: ResourceType) -> PermissionChecker:
        return PermissionChecker(
            services.authorizer, session, RequiredAccess(Operation.DESCRIBE, kind)
        )

    if services.authorizer.allows_all:
        return False
    listing, subject = question.listing, question.subject
    kind = ResourceType.TOPIC
    names: Iterable[str]
    match listing:
        case Listing.TOPICS:
            describe_permission(ResourceType.CLUSTER).check(CLUSTER_NAME)
            names = [*services.metadata.state.topic_ids]
        case Listing.OFFSETS:
            describe_permission(ResourceType.GROUP).check(subject)
            groups = services.groups
            offsets = await groups.fetch(FetchRequest(subject, None))
            names = {
                offset.topic
                for offset in paced(offsets)
                if groups.topic_named(offset.topic) is not None and groups.is_current(offset)
            }
        case Listing.SHARE_OFFSETS:
            describe_permission(ResourceType.GROUP).check(subject)
            states = await services.share_groups.open().read_states(subject, lambda *_: True)
            by_id = services.groups.topics_view().names
            names = {by_id[key.topic_id] for key in paced(states) if key.topic_id in by_id}
        case Listing.TRANSACTIONS:
            describe_permission(ResourceType.TOPIC).check("__transaction_state")
            kind = ResourceType.TRANSACTIONAL_ID
            transactions = await services.transactions.list_transactions()
            names = [
                transaction.transactional_id
                for transaction in paced(transactions)
                if str(transaction.producer_id) == subject
            ]
        case _:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "this broker knows no such list")
    return not all(map(describe_permission(kind).covers, paced(names)))


HANDLERS = (CallHandler(table.HIDDEN_CHECK, report_whether_acls_hide_entries),)
