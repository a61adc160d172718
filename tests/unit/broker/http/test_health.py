from __future__ import annotations

import asyncio
import json

from broker.http.readiness import Readiness, health_routes
from broker.http.server import HttpRequest, HttpResponse


def ask(readiness: Readiness, path: str, query: str = "") -> HttpResponse:
    async def answer() -> HttpResponse:
        return await health_routes(readiness)[path](HttpRequest("GET", path, query=query))

    return asyncio.run(answer())


def test_not_ready_names_the_reasons_and_is_live_all_the_same() -> None:
    readiness = Readiness()
    answer = ask(readiness, "/health/ready")
    assert (answer.status, answer.content_type) == (503, "application/json")
    assert json.loads(answer.body) == {"status": "not ready", "reasons": ["the node is starting"]}
    assert ask(readiness, "/health/live").status == 200


def test_ready() -> None:
    readiness = Readiness()
    readiness.stage = None
    answer = ask(readiness, "/health/ready")
    assert (answer.status, json.loads(answer.body)) == (200, {"status": "ready"})


def test_serving_needs_no_quorum_and_waits_for_replicas_only_once() -> None:
    readiness, lagging, fenced = Readiness(), ["a replica lags"], list[str]()
    readiness.add(lambda: iter(["the quorum has no leader"]))
    readiness.add_catch_up_check(lambda: iter(lagging))
    readiness.add_serving_check(lambda: iter(fenced))

    def statuses() -> list[int]:
        return [ask(readiness, "/health/serving", query).status for query in ("", "after=ready")]

    assert statuses() == [503, 503]
    readiness.stage = None
    assert statuses() == [200, 503]
    lagging.clear()
    assert statuses() == [200, 200]
    lagging.append("it lags again")
    assert statuses() == [200, 200]
    fenced.append("the broker is fenced")
    assert statuses() == [503, 503]
