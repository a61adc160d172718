"""The console's page that lists transactional ids, those with an open transaction first."""

from __future__ import annotations

from typing import Final

from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from ottla.client.transactions import STATE_TOPIC, TransactionDescription
from ottla.core.errors import ErrorCode, ProtocolError

TRANSACTIONAL_IDS_PER_PAGE: Final = 25
"""How many transactional ids a page shows. Each open transaction costs a request."""
_OPEN_STATES: Final = ("Ongoing", "PrepareCommit", "PrepareAbort", "PrepareEpochFence")


def show(request: PageRequest) -> TemplateView:
    admin, search_text = request.user.admin, request.query.get("q", "").strip().lower()
    listed = admin.list_transactions(() if "all" in request.query else _OPEN_STATES)
    matching = [
        transaction for transaction in listed if search_text in transaction.transactional_id.lower()
    ]
    page = request.paginate(
        matching,
        TRANSACTIONAL_IDS_PER_PAGE,
        {
            "State": lambda transaction: (
                transaction.state not in _OPEN_STATES,
                transaction.state,
                transaction.transactional_id,
            ),
            "Transactional id": lambda transaction: transaction.transactional_id,
            "#Producer": lambda transaction: transaction.producer_id,
        },
    )
    details: dict[str, TransactionDescription] = {}
    for transaction in page.rows:
        try:
            if transaction.state in _OPEN_STATES:
                details[transaction.transactional_id] = admin.describe_transaction(
                    transaction.transactional_id
                )
        except ProtocolError as error:
            if error.code is not ErrorCode.TRANSACTIONAL_ID_NOT_FOUND:
                raise
    values = {
        "page": page,
        "details": details,
        "timestamp_ms": request.user.node.request.timestamp_ms,
        "lacks_coordinator": any(
            topic.name == STATE_TOPIC and topic.offline for topic in request.user.topics()
        ),
    }
    return TemplateView("transactions.html", values)


PAGES: Final = (PageDeclaration("/transactions", "transactions", show),)
