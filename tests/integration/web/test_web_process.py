"""The web process ends, hangs and outlives nobody. Probes, sessions and records stay."""

import asyncio
import os
import signal

import httpx2
import pytest

from broker.http.site import messages, process
from broker.http.site.problems import Problem
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.web import log_in, ok
from tests.support.waiting import async_wait_until, wait_until


def test_a_node_serves_on_without_its_web_process_and_starts_it_again():
    with Cluster(brokers=1, secure=True) as cluster, web.client(cluster) as console:
        auth = (cluster.security.user, cluster.security.password)
        assert console.get("/metrics").is_success
        assert console.get("/v1/topics").status_code == 401
        assert web.processes_of(cluster.pid(1)) == []
        log_in(console, *auth)
        (first,) = web.processes_of(cluster.pid(1))
        with web.client(cluster, auth=auth) as api:
            ok(api.post("/v1/topics/t/records", content=b"kept"))
            with api.stream("GET", "/v1/topics/t/events") as stream:
                os.kill(first, signal.SIGSTOP)
                for path in ("/health/live", "/health/ready", "/metrics"):
                    assert console.get(path).is_success
                os.kill(first, signal.SIGKILL)
                with pytest.raises(httpx2.TransportError):  # the stream does not look complete
                    stream.read()
            assert [one["value"] for one in web.read_all(api, "t")] == ["kept"]
        assert console.get("/console/topics").status_code == 200  # the session is the node's
        wait_until(lambda: "the web process has ended" in cluster.log(1))
        web.check_no_errors(cluster)
        (second,) = web.processes_of(cluster.pid(1))
        cluster.kill(1)
        wait_until(lambda: second not in web.processes_of(None))


def openapi_of(web_process):
    request = messages.Request("GET", "/openapi.json", b"", {}, b"", "", None, False, "", 0, 0)
    statuses = []

    async def respond(part):
        statuses.append(part.status)

    async def relay():
        await web_process.relay(request, None, respond)
        return statuses

    return relay()


def with_process(story):
    async def run():
        settings = messages.Settings(
            1, False, False, False, "_schemas", None, False, read_only=False
        )
        web_process = process.WebProcess(settings)
        running = asyncio.create_task(web_process.run())
        try:
            async with asyncio.timeout(60):
                await story(web_process)
        finally:
            running.cancel()
            await asyncio.wait([running])

    asyncio.run(run())
    assert web.processes_of(os.getpid()) == []


def test_a_web_process_that_hangs_is_replaced(monkeypatch):
    monkeypatch.setattr(process, "SILENT_SECONDS_MAX", 0.1)

    async def story(web_process):
        assert await openapi_of(web_process) == [200]
        assert web_process.is_ready
        os.kill(*web.processes_of(os.getpid()), signal.SIGSTOP)
        patient = asyncio.create_task(openapi_of(web_process))
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(openapi_of(web_process), 0.05)
        with pytest.raises(Problem, match="has ended"):
            await patient
        assert not web_process.is_ready
        assert await openapi_of(web_process) == [200]

    with_process(story)


def test_a_web_process_that_starts_slowly_is_not_replaced(monkeypatch):
    monkeypatch.setattr(process, "SILENT_SECONDS_MAX", 0.0)

    async def story(web_process):
        patient, impatient = (asyncio.create_task(openapi_of(web_process)) for _ in range(2))
        await async_wait_until(lambda: len(web_process._inboxes) == 2)
        impatient.cancel()
        assert await patient == [200]

    with_process(story)


def test_a_node_says_that_an_upgrade_has_replaced_its_files(monkeypatch, caplog):
    monkeypatch.setattr(process, "__version__", "0.0.1")

    async def story(web_process):
        with pytest.raises(Problem, match="has ended"):
            await openapi_of(web_process)
        await async_wait_until(lambda: "restart the node" in caplog.text)

    with_process(story)
