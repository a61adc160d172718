"""Brokers with their disks, and the partitions that move between them."""

from __future__ import annotations

from typing import Final

from broker.http.site.messages import DescribeHealth
from broker.web.console.page import Page, PageRequest, View
from ottla.core.reassignment.progress import Copying, copied
from ottla.core.security.acls import Operation, ResourceType


def show_brokers(request: PageRequest) -> View:
    health = request.user.node.call(DescribeHealth())
    page = request.slice_of(
        health.brokers,
        sortable={
            "Broker": lambda one: one.broker_id,
            "Rack": lambda one: one.rack,
            "State": lambda one: one.state,
            "#Leads": lambda one: one.leads,
            "#Replicas": lambda one: one.replicas,
            "#Not in sync": lambda one: one.behind,
        },
    )
    return View("brokers.html", {"health": health, "page": page})


def show_reassignments(request: PageRequest) -> View:
    user = request.user
    user.require(Operation.DESCRIBE, ResourceType.CLUSTER)
    moves = user.admin.list_reassignments()
    seen = {*user.permitted(Operation.DESCRIBE, ResourceType.TOPIC, [*{m.topic for m in moves}])}
    page = request.slice_of([one for one in moves if one.topic in seen])
    sizes = user.logs_of((one.topic, one.index) for one in page.rows).sizes
    rows = []
    for one in page.rows:
        original = tuple(broker for broker in one.replicas if broker not in one.adding)
        there, whole = copied(sizes, Copying(one.topic, one.index, one.adding, original))
        rows.append({"move": one, "original": original, "there": there, "whole": whole})
    return View("reassignments.html", {"page": page, "rows": rows})


PAGES: Final = (
    Page("/brokers", "brokers", show_brokers),
    Page("/reassignments", "reassignments", show_reassignments),
)
