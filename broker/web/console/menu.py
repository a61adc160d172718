"""Decides which sections the console's menu offers to a user."""

from __future__ import annotations

from broker.http.site.messages import CheckRights, Settings
from broker.http.site.problems import Problem
from broker.web.exchange import Exchange
from ottla.core.security.acls import CLUSTER_NAME, Operation, ResourceType


def forbidden_sections(exchange: Exchange, settings: Settings) -> set[str]:
    """Return the sections whose first page would refuse the request's user."""
    if exchange.request.has_all_rights:
        return set()

    def may(
        operation: Operation,
        resource: ResourceType = ResourceType.CLUSTER,
        name: str = CLUSTER_NAME,
    ) -> bool:
        try:
            return exchange.call(CheckRights(operation, resource, [name]))[0]
        except Problem:  # an error page has a menu too
            return False

    forbidden = set()
    if not may(Operation.DESCRIBE):
        forbidden |= {"clients", "reassignments", "mirrors", "users", "rights"}
    if not may(Operation.DESCRIBE_CONFIGS):
        forbidden.add("quotas")
    if settings.audit_topic is not None:
        may_audit = may(Operation.READ, ResourceType.TOPIC, settings.audit_topic)
    else:
        # The audit file needs Alter, which a read-only broker reports for nobody. Alter implies
        # Describe.
        may_audit = may(Operation.DESCRIBE if settings.read_only else Operation.ALTER)
    if not may_audit:
        forbidden.add("audit")
    return forbidden
