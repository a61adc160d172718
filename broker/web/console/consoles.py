"""Lists the consoles of other brokers. A live page shows the list when its own broker fails."""

from __future__ import annotations

from typing import Final

from broker.http.routes import CONSOLE_PATH
from broker.http.site.messages import BrokerRow, DescribeHealth
from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from broker.web.user_request import UserRequest
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.core.errors import OttlaError
from ottla.core.security.acls import Operation, ResourceType
from ottla.tools.local.plan import EVERYWHERE

CONSOLES_MAX: Final = 3
"""How many other brokers are listed. Each costs a request."""


def show(request: PageRequest) -> TemplateView:
    user = request.user
    others = [
        broker
        for broker in user.node.call(DescribeHealth()).brokers
        if broker.state == "up" and broker.broker_id != request.shared.settings.node_id
    ]
    consoles = [
        (broker.broker_id, _host_of(broker), _console_url(user, broker))
        for broker in others[:CONSOLES_MAX]
    ]
    return TemplateView("consoles.html", {"consoles": consoles})


def _console_url(user: UserRequest, broker: BrokerRow) -> str | None:
    """Return the URL of a broker's console, or None if its settings do not reveal one.

    Unless the broker advertises HTTPS, the URL has no scheme. The browser keeps the present one.
    """
    if not user.may(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER):
        return None
    resource = ConfigResource(ResourceKind.BROKER, str(broker.broker_id))
    try:
        values = {entry.name: entry.value or "" for entry in user.admin.describe_configs(resource)}
    except OttlaError:
        return None
    if not values.get("http.listener") or values.get("http.console.enable") == "false":
        return None
    if advertised := values.get("http.advertised.url", "").strip():
        return f"{advertised.removeprefix('http:').rstrip('/')}{CONSOLE_PATH}/"
    host, _, port = values["http.listener"].rpartition(":")
    host = _host_of(broker) if host in EVERYWHERE else host
    base_path = values.get("http.base.path", "").strip("/")
    return f"//{host}:{port}{base_path and '/'}{base_path}{CONSOLE_PATH}/"


def _host_of(broker: BrokerRow) -> str:
    return broker.address.rpartition(":")[0]


PAGES: Final = (PageDeclaration("/consoles", "brokers", show),)
