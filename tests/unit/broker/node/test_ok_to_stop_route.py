from __future__ import annotations

import asyncio

import pytest

from broker.http.readiness import Readiness
from broker.http.routes import HttpRequest
from broker.node import ok_to_stop
from ottla.core.health.ok_to_stop import VoterState

REQUEST = HttpRequest("GET", "/health/ok-to-stop")


def test_requests_share_decisions_but_never_get_an_old_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ok_to_stop, "PAUSE_SECONDS", 0.01)
    voters, calls = [VoterState(one, 0, 0) for one in (1, 2, 3)], []

    async def ask() -> list[VoterState]:
        calls.append(None)
        await asyncio.sleep(0)
        return voters

    async def story() -> None:
        route = ok_to_stop.OkToStopCheck(1, Readiness())
        route.voters = ask
        responses = await asyncio.gather(*(route.respond(REQUEST) for _ in range(20)))
        assert ({one.status for one in responses}, len(calls)) == ({200}, 2)
        voters[2] = VoterState(3, None, None)
        assert (await route.respond(REQUEST)).status == 503

    asyncio.run(story())


@pytest.mark.parametrize(("stage", "status"), [("the node is starting", 200), (None, 503)])
def test_without_a_quorum_only_a_broker_that_serves_must_wait(
    stage: str | None, status: int
) -> None:
    readiness = Readiness()
    readiness.stage = stage
    route = ok_to_stop.OkToStopCheck(1, readiness)
    route.metadata = lambda: None
    assert asyncio.run(route.respond(REQUEST)).status == status
