"""Listeners that cannot join, fetch or trust what they receive."""

import asyncio
import contextlib
import struct
import threading
from functools import partial

import pytest
from confluent_kafka import Consumer

from ottla.app import App, stalls
from ottla.app.engine import member
from ottla.app.engine.departure import leave_group
from ottla.client import Admin
from ottla.testing import Cluster
from tests.support.app.app_stories import Scene
from tests.support.in_loop import in_loop
from tests.support.waiting import WaitTimeoutError, async_wait_until, wait_until

wait_for = partial(async_wait_until, pause_seconds=0.05)
OFFSET_COMMIT = struct.pack(">h", 8)
LONG_SESSION = {"session.timeout.ms": 200_000, "group.instance.id": "a"}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(1) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
def short_limits(monkeypatch):
    monkeypatch.setattr(stalls, "STALL_SECONDS", 2.0)
    monkeypatch.setattr(stalls, "STATISTICS_SECONDS", 0.3)


def service(bootstrap, topic, config=None, **options):
    app, seen = App(topic, bootstrap=bootstrap, config=config), []

    @app.listener(topic, **options)
    async def note(value: str):
        seen.append(value)

    return app, seen


@pytest.mark.parametrize(
    ("api", "error", "problem"),
    [
        ("JoinGroup", "NOT_COORDINATOR", "cannot join"),
        ("ConsumerGroupHeartbeat", "NOT_COORDINATOR", "cannot join"),
        ("OffsetFetch", "COORDINATOR_LOAD_IN_PROGRESS", "the committed offsets"),
        ("Fetch", "KAFKA_STORAGE_ERROR", "cannot fetch"),
        ("ShareGroupHeartbeat", "NOT_COORDINATOR", "cannot join"),
        ("ShareFetch", "KAFKA_STORAGE_ERROR", "cannot fetch"),
    ],
)
@in_loop
async def test_a_stuck_listener_alerts_but_stays_alive_and_ready(cluster, api, error, problem):
    topic = cluster.fresh_topic(partitions=1)
    config = {"group.protocol": "consumer"} if api.startswith("Consumer") else {}
    app, seen = service(cluster.bootstrap, topic, config, queue=api.startswith("Share"))
    await app.send(topic, "waits")
    with cluster.fail(api, error) as fault:
        async with app:
            await wait_for(lambda: problem in str(app.problems()), app.problems)
            assert (app.alive(), app.ready(), seen) == (True, True, [])
            fault.undo()
            await wait_for(lambda: seen and app.healthy(), app.problems)


@pytest.mark.parametrize("kind", ["classic", "consumer", "queue"])
@in_loop
async def test_idle_members_and_those_without_partitions_are_healthy(cluster, kind):
    topic, reports = cluster.fresh_topic(partitions=2), []
    config = {"statistics.interval.ms": 500, "stats_cb": reports.append}
    config |= {} if kind == "queue" else {"group.protocol": kind}
    apps = [service(cluster.bootstrap, topic, config, queue=kind == "queue") for _ in range(3)]
    first = apps[0][0]
    async with first.transaction():  # the log ends with a marker, and the other one is empty
        await first.send(topic, "only")
    async with first, apps[1][0], apps[2][0]:
        await wait_for(lambda: any(seen for _, seen in apps))
        reports.clear()
        await wait_for(lambda: len(reports) > 50)
        await wait_for(lambda: all(app.healthy() for app, _ in apps), first.problems)


class Network:
    """A proxy that advertises `port` for the broker. It can damage a value, or lose commits."""

    def __init__(self, cluster):
        self.host, port = cluster.bootstrap.split(":")
        self.port = self.real_port = int(port)
        self.damages = 0
        self.loses_commits = False
        self.lost_commits = 0

    @contextlib.asynccontextmanager
    async def listening(self):
        writers = []

        async def serve(reader, writer):
            responses, broker = await asyncio.open_connection(self.host, self.real_port)
            writers.extend((writer, broker))
            await asyncio.gather(self.copy(reader, broker), self.copy(responses, writer))

        server = await asyncio.start_server(serve, self.host, 0)
        self.port = server.sockets[0].getsockname()[1]
        try:
            yield f"{self.host}:{self.port}"
        finally:
            for one in (server, *writers):
                one.close()

    async def copy(self, reader, writer):
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError):
            while size := await reader.readexactly(4):
                data = await reader.readexactly(int.from_bytes(size))
                if self.loses_commits and data.startswith(OFFSET_COMMIT):
                    self.lost_commits += 1
                    continue
                ports = self.real_port, self.port
                data = data.replace(*(self.host.encode() + struct.pack(">i", n) for n in ports))
                if self.damages and b"100 cents" in data:
                    self.damages -= 1
                    data = data.replace(b"100 cents", b"900 cents")
                writer.write(size + data)


@pytest.mark.parametrize("queue", [False, True])
@in_loop
async def test_a_damaged_batch_is_neither_handled_nor_skipped(cluster, queue):
    topic, network = cluster.fresh_topic(partitions=1), Network(cluster)
    values = ["1 cent", "100 cents", "2 cents"]
    async with network.listening() as bootstrap:
        app, seen = service(bootstrap, topic, queue=queue)
        for value in values:
            await app.send(topic, value)
        network.damages = 1
        async with app:
            await wait_for(lambda: len({*seen}) == 3, lambda: seen)
    assert (sorted({*seen}), network.damages) == (values, 0)


@in_loop
async def test_a_listener_finds_a_broker_at_a_new_address(cluster):
    topic, network = cluster.fresh_topic(partitions=1), Network(cluster)
    async with network.listening() as bootstrap, contextlib.AsyncExitStack() as stack:
        app, seen = service(bootstrap, topic, LONG_SESSION)
        async with network.listening():
            await stack.enter_async_context(app)
            await app.send(topic, "before")
            await wait_for(lambda: seen)
            await wait_for(lambda: Scene(cluster.client_config, topic).committed() == 1)
        async with network.listening():
            await app.send(topic, "after")
            await wait_for(lambda: "after" in seen, app.problems)
            await app.stop()


@in_loop
async def test_a_listener_that_finds_a_moved_broker_does_not_wait_for_its_old_session(caplog):
    long_session = {
        "group.consumer.session.timeout.ms": 200_000,
        "group.consumer.max.session.timeout.ms": 200_000,
    }
    with Cluster(1, settings=long_session) as cluster:
        topic, network = cluster.fresh_topic(partitions=1), Network(cluster)
        async with network.listening() as bootstrap, contextlib.AsyncExitStack() as stack:
            app, seen = service(bootstrap, topic, {"group.protocol": "consumer"})
            async with network.listening():
                await stack.enter_async_context(app)
                await app.send(topic, "before")
                await wait_for(lambda: seen)
                await wait_for(lambda: Scene(cluster.client_config, topic).committed() == 1)
            async with network.listening():
                await app.send(topic, "after")
                await wait_for(lambda: "joins its group again" in caplog.text)
                with contextlib.suppress(WaitTimeoutError):
                    await wait_for(lambda: "after" in seen, seconds_max=30)
                await app.stop()
    if "after" not in seen:
        pytest.fail("the partition still belongs to the old member")


def writer_threads():
    return {thread for thread in threading.enumerate() if thread.name.startswith("ottla-writer")}


@pytest.mark.parametrize("reset", ["earliest", "latest"])  # the latter commits inside a rebalance
@in_loop
async def test_a_listener_finds_a_broker_that_moves_during_a_commit(cluster, reset):
    earlier_writers = writer_threads()
    topic, network = cluster.fresh_topic(partitions=1), Network(cluster)
    async with network.listening() as bootstrap, contextlib.AsyncExitStack() as stack:
        app, seen = service(bootstrap, topic, {**LONG_SESSION, "auto.offset.reset": reset})
        async with network.listening():
            network.loses_commits = True
            await stack.enter_async_context(app)
            await app.send(topic, "before")
            await wait_for(lambda: network.lost_commits)
        async with network.listening():
            network.loses_commits = False
            await app.send(topic, "after")
            await wait_for(lambda: "after" in seen, app.problems)
            await app.stop()
    assert seen[-2:] == ["before", "after"]
    # The process could not exit while a writer waits for the first consumer.
    await wait_for(lambda: writer_threads() <= earlier_writers)


@in_loop
async def test_a_commit_waits_for_a_coordinator_that_has_not_moved(cluster, monkeypatch, caplog):
    monkeypatch.setattr(member, "_BLOCKED_SECONDS", 1.0)
    topic, network, reports = cluster.fresh_topic(partitions=1), Network(cluster), []
    config = {**LONG_SESSION, "statistics.interval.ms": 300, "stats_cb": reports.append}
    async with network.listening() as bootstrap:
        app, seen = service(bootstrap, topic, config)
        async with app:
            await wait_for(lambda: any('"steady"' in report for report in reports))
            network.loses_commits = True
            await app.send(topic, "once")
            await wait_for(lambda: network.lost_commits)
            with cluster.fail("FindCoordinator", "COORDINATOR_NOT_AVAILABLE"):
                await wait_for(lambda: "has not responded" in str(app.problems()), app.problems)
                await asyncio.sleep(2 * member._METADATA_PROBE_SECONDS)
                network.loses_commits = False
            await wait_for(lambda: Scene(cluster.client_config, topic).committed() == 1)
    assert seen == ["once"]
    assert "joins its group again" not in caplog.text


@pytest.mark.parametrize("queue", [False, True])
@in_loop
async def test_a_call_that_hangs_asks_for_a_restart(cluster, queue):
    topic, released = cluster.fresh_topic(partitions=1), asyncio.Event()
    app = App(topic, bootstrap=cluster.bootstrap, config={"max.poll.interval.ms": 10_000})

    @app.listener(topic, queue=queue)
    async def hang(value: str):
        await released.wait()

    assert (app.alive(), app.ready()) == (True, False)
    async with app:
        await app.send(topic, "hangs")
        await wait_for(lambda: not app.alive())
        released.set()
        await wait_for(app.alive)
    assert (app.alive(), app.ready()) == (True, False)


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
def test_a_member_can_leave_without_its_consumer(cluster, protocol):
    topic = cluster.fresh_topic(partitions=1)
    settings = cluster.client_config | {"group.id": topic, "group.protocol": protocol}
    with contextlib.closing(Consumer(settings)) as consumer, Admin(cluster.bootstrap) as admin:
        consumer.subscribe([topic])
        wait_until(lambda: consumer.poll(0.05) or consumer.assignment())
        leave_group(settings, consumer.memberid())
        assert not admin.describe_group(topic).members
