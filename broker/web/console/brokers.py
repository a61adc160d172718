"""The console's pages for brokers, their disks and settings, and partition reassignments."""

from __future__ import annotations

from typing import Final

from broker.http.site.messages import DescribeHealth, Health
from broker.http.site.problems import Problem
from broker.web.console import reassignments
from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from broker.web.console.quorum import describe_quorum
from broker.web.user_request import UserRequest
from ottla.client.configs import ConfigResource, ResourceKind
from ottla.client.inspection.disk_forecasts import disk_forecasts, forecast_text
from ottla.core.security.acls import Operation, ResourceType


def show_brokers(request: PageRequest) -> TemplateView:
    user = request.user
    health = user.node.call(DescribeHealth())
    page = request.paginate(
        health.brokers,
        sortable={
            "Broker": lambda broker: broker.broker_id,
            "Rack": lambda broker: broker.rack,
            "State": lambda broker: broker.state,
            "#Leads": lambda broker: broker.leads,
            "#Replicas": lambda broker: broker.replicas,
            "#Not in sync": lambda broker: broker.behind,
        },
    )
    may_describe = user.may_describe(ResourceType.CLUSTER)
    has_leader = health.controller_id is not None
    values = {
        "health": health,
        "page": page,
        "forecasts": _forecast_texts(user, health),
        "may_describe": may_describe,
        "quorum": describe_quorum(user) if may_describe and has_leader else None,
        "may_see_settings": user.may(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER),
    }
    return TemplateView("brokers.html", values)


def _forecast_texts(user: UserRequest, health: Health) -> dict[tuple[int, str], str]:
    """Return when each disk is full, by broker id and path. Unreported disks are absent."""
    if not health.disks:
        return {}
    responding_ids = [row.broker_id for row in health.brokers if row.state in ("up", "stopping")]
    return {
        (broker_id, forecast.path): forecast_text(forecast)
        for broker_id, forecasts in disk_forecasts(user.admin, responding_ids).items()
        for forecast in forecasts
    }


def show_settings(request: PageRequest) -> TemplateView:
    """Show the settings that a broker reports. It leaves out the values of secrets."""
    user, search_text = request.user, request.query.get("q", "").strip().lower()
    user.require(Operation.DESCRIBE_CONFIGS, ResourceType.CLUSTER)
    broker_id = request.path["broker"]
    states = {str(row.broker_id): row.state for row in user.node.call(DescribeHealth()).brokers}
    if broker_id not in states:
        raise Problem(404, f"the cluster has no broker '{broker_id}'")
    if states[broker_id] in ("fenced", "silent"):
        raise Problem(
            503,
            f"broker {broker_id} is {states[broker_id]}, so it cannot report its settings; "
            "try again when it is up",
        )
    reported = user.admin.describe_configs(ConfigResource(ResourceKind.BROKER, broker_id))
    entries = sorted(
        (entry for entry in reported if search_text in entry.name.lower()),
        key=lambda entry: entry.is_default,
    )
    return TemplateView("broker.html", {"broker_id": broker_id, "entries": entries})


PAGES: Final = (
    PageDeclaration("/brokers", "brokers", show_brokers),
    PageDeclaration("/brokers/{broker}", "brokers", show_settings),
    PageDeclaration("/reassignments", "reassignments", reassignments.show),
)
