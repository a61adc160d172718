from __future__ import annotations

import asyncio

from broker.http.metrics.route import MetricsRoute
from broker.http.readiness import Readiness
from broker.http.server import HttpRequest
from storage.process.measures import LoopLagMonitor


def test_requests_at_once_get_one_page_after_the_other() -> None:
    async def test() -> None:
        route = MetricsRoute()
        request = HttpRequest("GET", "/metrics")
        pages = await asyncio.gather(*(route.respond(request) for _ in range(3)))
        for number, page in enumerate(pages, 1):
            assert f"\nottla_metrics_scrapes_total {number}.0\n".encode() in page.body

    asyncio.run(test())


def test_a_room_can_be_added_after_the_first_request() -> None:
    async def test() -> None:
        route = MetricsRoute()
        request = HttpRequest("GET", "/metrics")
        assert b"ottla_node_ready" not in (await route.respond(request)).body
        route.add_node(7, Readiness(), LoopLagMonitor())
        assert b'node_id="7"' in (await route.respond(request)).body

    asyncio.run(test())
