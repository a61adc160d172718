"""The console's page of the busiest clients of all brokers."""

from __future__ import annotations

from operator import attrgetter
from typing import Final

from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from ottla.client.inspection.clients import busiest_clients
from ottla.protocol.calls.clients import REPORTED_CLIENTS_MAX

CLIENTS_PER_PAGE: Final = 50
_SORTED_FIELDS: Final = {
    "#Event loop": "loop_share",
    "Client id": "client_id",
    "User": "user",
    "#Connections": "connections",
    "#New": "new_connections_per_second",
    "#In": "bytes_in_per_second",
    "#Out": "bytes_out_per_second",
    "#Requests": "requests_per_second",
    "#Errors": "errors_per_second",
    "#Throttled": "throttled_ms_per_second",
}


def show(request: PageRequest) -> TemplateView:
    busiest = busiest_clients(request.user.admin, REPORTED_CLIENTS_MAX)
    sortable = {heading: attrgetter(name) for heading, name in _SORTED_FIELDS.items()}
    page = request.paginate(busiest.clients, CLIENTS_PER_PAGE, sortable)
    return TemplateView("clients.html", {"page": page, "not_reported": busiest.not_reported})


PAGES: Final = (PageDeclaration("/clients", "clients", show),)
