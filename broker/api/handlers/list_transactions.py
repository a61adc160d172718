"""ListTransactions (key 66), versions 0–2: the transactional ids that this broker coordinates.

1   a filter by duration (KIP-994)
2   a filter by pattern of the id (KIP-1152)

An empty filter matches all transactions. If the filter names unknown states, the response lists
them in `unknown_state_filters`. A pattern is an RE2 expression for the whole id. An invalid one
gets INVALID_REGULAR_EXPRESSION.
"""

from __future__ import annotations

from typing import Final

from broker.api.handlers.spec import HandlerSpec, RequestContext
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.coordinators.transactions.requests import compile_id_pattern
from broker.coordinators.transactions.states import TransactionState as State
from ottla.core.errors import ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.list_transactions_request import ListTransactionsRequest
from ottla.protocol.messages.list_transactions_response import (
    ListTransactionsResponse,
    TransactionState,
)
from storage.process.slicing import paced
lazy from broker.api.handlers.services import BrokerServices

_TRANSACTION_STATE_NAMES: Final = frozenset(
    {state.shown for state in State} | {"PrepareEpochFence"}
)
"""Kafka's names of the transaction states that a filter may contain."""
_DESCRIBE_TRANSACTION_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE,
    ResourceType.TRANSACTIONAL_ID,
    checked_by_handler=True,
    omits_unauthorized=True,
)


async def handle(
    services: BrokerServices, context: RequestContext, request: ListTransactionsRequest
) -> ListTransactionsResponse:
    may_describe = PermissionChecker(
        services.authorizer, context.session, _DESCRIBE_TRANSACTION_ACCESS
    )
    states, producers = set(request.state_filters), set(request.producer_id_filters)
    try:
        pattern = compile_id_pattern(request.transactional_id_pattern)
        listings = await services.transactions.list_transactions()
    except ProtocolError as error:
        return ListTransactionsResponse(error_code=int(error.code))
    return ListTransactionsResponse(
        unknown_state_filters=sorted(states - _TRANSACTION_STATE_NAMES),
        transaction_states=[
            TransactionState(listing.transactional_id, listing.producer_id, listing.state)
            for listing in paced(listings)
            if (not states or listing.state in states)
            and (not producers or listing.producer_id in producers)
            and (request.duration_filter < 0 or listing.duration_ms > request.duration_filter)
            and (pattern is None or pattern.fullmatch(listing.transactional_id))
            and may_describe.covers(listing.transactional_id)
        ],
    )


HANDLER = HandlerSpec(
    ApiKey.LIST_TRANSACTIONS,
    0,
    2,
    handle,
    access=(_DESCRIBE_TRANSACTION_ACCESS,),
    always_runs_in_time_slices=True,
)
