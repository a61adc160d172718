"""The console's page of the mirror links, which copy from other clusters, with their lag."""

from __future__ import annotations

from typing import Final

from broker.http.site.problems import Problem
from broker.web.console.page import PageDeclaration, PageRequest, TemplateView
from ottla.core.security.acls import Operation, ResourceType


def show(request: PageRequest) -> TemplateView:
    user = request.user
    user.require(Operation.DESCRIBE, ResourceType.CLUSTER)
    names = [mirror.name for mirror in user.admin.list_mirrors()]
    if not names:
        return TemplateView("mirrors.html", {"names": names})
    link_name = request.query.get("link") or names[0]
    if link_name not in names:
        raise Problem(404, f"the cluster has no mirror link '{link_name}'")
    status = user.admin.mirror_status(link_name)
    page = request.paginate(
        status.topics,
        sortable={
            "Topic": lambda topic: topic.name,
            "State": lambda topic: topic.state,
            "#Lag in records": lambda topic: topic.lag_records,
            "#Lag in time": lambda topic: topic.lag_ms,
        },
    )
    return TemplateView("mirrors.html", {"names": names, "status": status, "page": page})


PAGES: Final = (PageDeclaration("/mirrors", "mirrors", show),)
