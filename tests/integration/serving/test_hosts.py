"""How an app halts, stops and pauses under each host, and on which loop a test runs it."""

import asyncio
import contextlib
import re
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient
from httpx2 import ASGITransport, AsyncClient

from ottla.app import App
from ottla.client import Admin, Producer
from ottla.core.errors import OttlaError

SERVICE = """
import asyncio, contextlib, contextvars, sys
from ottla.app import App

seen = asyncio.Event()

async def stop_later():
    await seen.wait()
    await app.stop()

@contextlib.asynccontextmanager
async def lifespan(app):
    token = contextvars.ContextVar("pool").set(1)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(stop_later())
        yield
        task.cancel()
    token.var.reset(token)  # fails in another task
    print("closed", flush=True)

app = App({name!r}, bootstrap={bootstrap!r}, lifespan=lifespan)

@app.listener({name!r}, retry=[])
{kind} book(entry: str) -> None:
    if entry == "last":
        {action}

async def block():
    async with app:
        await asyncio.Event().wait()

def serve():
    import uvicorn
    from starlette.applications import Starlette
    uvicorn.run(Starlette(lifespan=app.lifespan), host="127.0.0.1", port=0)

def command():
    from ottla.cli.main import run
    sys.exit(run(["run", "__main__:app"]))

{host}
"""
ENDINGS = {
    # kind, action, host; the exit code, and how many of the two records are finished
    "message": ("def", "sys.exit('too' + ' old')", "app.run()", 1, 1),
    "command": ("def", "sys.exit('too' + ' old')", "command()", 1, 1),
    "block": ("async def", "sys.exit(7)", "asyncio.run(block())", 7, 1),
    "server": ("async def", "sys.exit(7)", "serve()", 7, 1),
    "handler": ("async def", "await app.stop()", "app.run()", 0, 2),
    "thread": ("def", "asyncio.run(app.stop())", "app.run()", 0, 2),
    "task": ("async def", "seen.set()", "app.run()", 0, 2),
}


@pytest.mark.parametrize("names", ["command server handler task", "message block thread"])
def test_a_program_ends_itself_cleanly_and_writes_no_dead_letter(cluster, names):
    def end(name):
        kind, action, host, *_ = ENDINGS[name]
        with Producer(cluster.bootstrap) as producer:
            for entry in (b"first", b"last"):
                producer.send(name, entry, key=b"same")
        source = SERVICE.format(
            name=name, bootstrap=cluster.bootstrap, kind=kind, action=action, host=host
        )
        command = [sys.executable, "-c", source]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    with ThreadPoolExecutor(4) as threads:
        results = dict(zip(names.split(), threads.map(end, names.split()), strict=True))
    with Admin(cluster.bootstrap) as admin:
        for name, done in results.items():
            found = done.returncode, sum(admin.committed_offsets(name).values())
            assert found == ENDINGS[name][3:], (name, done.stderr)
            assert "closed" in done.stdout, (name, done.stderr)
        assert not [topic for topic in admin.list_topics() if topic.name.endswith(".dlt")]
    for name in results.keys() & {"message", "command"}:
        assert "too old" in results[name].stderr.splitlines()[-1].lower()


def test_a_halt_reaches_the_test_and_the_record_reaches_the_next_run(cluster):
    app, codes = App("halting"), [5]

    @app.listener("entries", to="booked")
    async def book(entry: str) -> str:
        return sys.exit(codes.pop()) if codes else entry

    with app.on(cluster) as run:
        run.send("entries", "one")
        with pytest.raises(SystemExit, match="5"):
            run.next("booked", timeout=60)
        assert app.problems() == ["the app does not run: a handler called sys.exit(5)"]
    with app.on(cluster) as run:
        assert run.next("booked", timeout=60).value == "one"


def test_a_halt_cancels_the_block_of_the_app_and_leaves_its_task_usable(cluster):
    app, slept = App("halting", bootstrap=cluster.bootstrap), []
    app.listener("entries")(lambda _: sys.exit(5))

    async def block():
        async with app:
            slept.append(await asyncio.sleep(60))

    async def main():
        await app.send("entries", "one")
        with pytest.raises(SystemExit, match="5"):
            await block()
        assert not slept
        assert not asyncio.current_task().cancelling()

    asyncio.run(main())


def service(bootstrap=None):
    """A route, a chain of two listeners and a lifespan, which all note their loop."""
    loops = []

    def note(place):
        loops.append((place, asyncio.get_running_loop()))

    @contextlib.asynccontextmanager
    async def resources(_):
        note("open")
        yield
        note("close")

    app = App("shop", bootstrap=bootstrap, lifespan=resources)
    api = FastAPI(lifespan=app.lifespan)

    @api.post("/")
    async def place() -> None:
        note("route")
        await app.send("orders", "one")

    @app.listener("invoices", group="mail")
    async def mail(invoice: str) -> None:
        await asyncio.sleep(0.3)
        note("mail")

    @app.listener("orders", to="invoices", exactly_once=True)
    async def bill(order: str) -> str:
        note("bill")
        return order

    return app, api, loops


@pytest.mark.parametrize("is_client_first", [False, True])
def test_a_test_client_shares_the_loop_and_wait_follows_the_chain(cluster, is_client_first):
    app, api, loops = service(cluster.bootstrap if is_client_first else None)
    client = TestClient(api)
    with contextlib.ExitStack() as stack:
        if is_client_first:
            stack.enter_context(client)
        run = stack.enter_context(app.on(cluster))
        if not is_client_first:
            stack.enter_context(client)
        client.post("/")
        run.wait(timeout=60)
        assert [place for place, _ in loops] == ["open", "route", "bill", "mail"]
    assert [place for place, _ in loops[4:]] == ["close"]
    assert len({loop for _, loop in loops}) == 1


def test_an_async_test_runs_the_app_on_its_own_loop(cluster):
    app, api, loops = service()

    async def main():
        client = AsyncClient(transport=ASGITransport(api), base_url="http://test")
        async with app.on(cluster) as run, app, client:
            await client.post("/")
            invoice, _ = await asyncio.gather(
                run.next("invoices", timeout=60), run.wait(timeout=60)
            )
            assert (invoice.value, len(loops)) == ("one", 4)
        assert {loop for _, loop in loops} == {asyncio.get_running_loop()}

    asyncio.run(main())
    assert (app.healthy(), app.bootstrap) == (False, None)


def test_a_pause_before_the_start_holds_one_listener_until_it_resumes(cluster):
    app, seen = App("pausing"), []

    @app.listener("orders", group="held")
    def held(order: str) -> None:
        seen.append("held")

    @app.listener("orders", queue=True)
    def free(order: str) -> None:
        seen.append("free")

    app.pause()
    app.resume("free")
    with app.on(cluster) as run:
        run.send("orders", "one")
        run.wait(timeout=60)
        assert seen == ["free"]
        app.resume(held)
        run.wait(timeout=60)
        assert seen == ["free", "held"]


def test_a_run_and_a_pause_know_each_handler_of_a_topic(cluster):
    app = App("events")

    @app.listener("events", when={"type": "paid"})
    def paid(cents: int) -> None: ...

    @app.listener("events", when={"type": "named"}, to="names")
    def named(name: str) -> str:
        return name

    app.pause(named)
    with app.on(cluster) as run:
        run.send("events", "alice", headers={"type": "named"})
        app.resume("named")
        assert run.next("names", timeout=60).value == "alice"
        with pytest.raises(OttlaError, match="several types"):
            run.next("events")


def test_a_run_knows_the_topics_of_a_pattern(cluster):
    app = App("patterns")

    @app.listener(re.compile(r"orders\..*"), retry=[600, ...], give_up_on=ZeroDivisionError)
    def divide(parts: int) -> None:
        divmod(1, parts)

    with app.on(cluster) as run:
        run.send("orders.eu", 0, key=7, timestamp_ms=4_000_000)
        run.wait(timeout=60)
        assert run.dead_letter("orders.eu.dlt").key == "7"
        record = run.next("orders.eu")
    assert (record.value, record.timestamp_ms) == (0, 4_000_000)


def test_no_call_starts_once_the_app_is_not_ready_even_if_its_loop_is_late(cluster):
    app, began = App("late", bootstrap=cluster.bootstrap), []
    is_working, may_end, has_continued = (threading.Event() for _ in range(3))
    with Producer(cluster.bootstrap) as producer:
        for job in (b"first", b"second"):
            producer.send("late", job, key=b"same")

    @app.listener("late")
    def work(job: str) -> None:
        began.append(job)
        (is_working if job == "first" else has_continued).set()
        may_end.wait(60)

    async def story():
        await app.start()
        assert await asyncio.to_thread(is_working.wait, 60)
        stopping = asyncio.create_task(app.stop())
        await asyncio.sleep(0)
        assert not app.ready()
        may_end.set()
        for _ in range(15):
            has_continued.wait(0.03)  # blocks the loop
            await asyncio.sleep(0)
        assert await stopping

    asyncio.run(story())
    assert began == ["first"]
