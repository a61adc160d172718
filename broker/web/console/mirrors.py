"""The links that copy from other clusters, with their lag."""

from __future__ import annotations

from typing import Final

from broker.web.console.page import Page, PageRequest, View
from ottla.core.security.acls import Operation, ResourceType


def show(request: PageRequest) -> View:
    user = request.user
    user.require(Operation.DESCRIBE, ResourceType.CLUSTER)
    names = [one.name for one in user.admin.list_mirrors()]
    if not names:
        return View("mirrors.html", {"names": names})
    wanted = request.query.get("link", "")
    status = user.admin.mirror_status(wanted if wanted in names else names[0])
    page = request.slice_of(
        status.topics,
        sortable={
            "Topic": lambda one: one.name,
            "State": lambda one: one.state,
            "#Lag in records": lambda one: one.lag_records,
            "#Lag in time": lambda one: one.lag_ms,
        },
    )
    return View("mirrors.html", {"names": names, "status": status, "page": page})


PAGES: Final = (Page("/mirrors", "mirrors", show),)
