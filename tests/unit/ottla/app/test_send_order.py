"""The order of sends that wait outside the producer. No test here connects to a cluster."""

import asyncio
from concurrent.futures import Future
from types import SimpleNamespace

import pytest

from ottla.app import App, Avro, SendError, send_order, sending
from ottla.app.codecs import SchemaPending
from ottla.app.queues.writes import QueueWriter
from ottla.app.records import Sent
from ottla.app.sender import Sender
from ottla.app.tombstones import TombstoneGuard
from tests.support.in_loop import in_loop


class Scene:
    """An app whose schema ids and checks of tombstones are pending until `recover`."""

    def __init__(self):
        self.app = App("shop", bootstrap="127.0.0.1:1")
        self.queued = []
        self._recovered = Future()

    def recover(self):
        self._recovered.set_result(None)

    async def start(self, value, topic="t", **options):
        task = asyncio.create_task(self.app.send(topic, value, key="k", **options))
        await asyncio.sleep(0)
        return task

    def encode(self, value, topic, format, registry):
        if format and not self._recovered.done():
            raise SchemaPending("down", self._recovered)
        return value

    async def check(self, *_):
        await asyncio.wrap_future(self._recovered)

    def send(self, topic, value, *_, on_done, is_checked=False):
        self.queued.append(value)
        future = Future()
        future.set_result(Sent(topic, 0, 0))
        on_done(future)
        return future


@pytest.fixture
def scene(monkeypatch):
    scene = Scene()
    monkeypatch.setattr(sending, "encode", scene.encode)
    monkeypatch.setattr(Sender, "connect", lambda _: False)
    monkeypatch.setattr(Sender, "send", scene.send)
    monkeypatch.setattr(TombstoneGuard, "check_on_loop", scene.check)
    return scene


@pytest.mark.parametrize("first", [(b"id", Avro()), (None, None)], ids=["schema", "tombstone"])
@in_loop
async def test_no_send_overtakes_one_that_waits(scene, first):
    sends = [first, (b"plain", None), (b"second id", Avro()), (None, None), (b"last", None)]
    tasks = [await scene.start(value, format=format) for value, format in sends]
    scene.recover()
    await scene.app.send("t", b"later", format=Avro())
    await asyncio.gather(*tasks)
    assert scene.queued == [*(value for value, _ in sends), b"later"]


@in_loop
async def test_a_waiting_send_delays_neither_another_topic_nor_a_blocking_send(scene):
    waiting = await scene.start(b"id", format=Avro())
    await scene.app.send("other", b"other")
    scene.app.send_sync("t", b"blocking")
    scene.recover()
    await waiting
    assert scene.queued == [b"other", b"blocking", b"id"]


@in_loop
async def test_an_answer_of_a_queue_does_not_overtake_a_tombstone(scene):
    connection, sender = scene.app._linked()
    writer = QueueWriter(None, SimpleNamespace(connection=connection, sender=sender, observers=[]))
    outputs = [(None, "t", value, b"k", None, None) for value in (None, b"new")]
    answers = asyncio.gather(*map(writer.answer, outputs))
    await asyncio.sleep(0)
    scene.recover()
    await answers
    assert scene.queued == [None, b"new"]


@in_loop
async def test_cancelled_sends_leave_the_line(scene):
    first = await scene.start(b"id", format=Avro())
    second, third = await scene.start(b"second"), await scene.start(b"third")
    second.cancel()
    first.cancel()
    await third
    assert scene.queued == [b"third"]


@in_loop
async def test_a_line_empties_in_one_iteration_of_the_loop(scene):
    first = await scene.start(b"id", format=Avro())
    tasks = [await scene.start(b"plain") for _ in range(20)]
    first.cancel()
    await tasks[0]
    assert len(scene.queued) == 20
    await asyncio.gather(*tasks)


@in_loop
async def test_a_line_limits_its_length_and_its_wait(scene, monkeypatch):
    monkeypatch.setattr(send_order, "_WAITING_SENDS_MAX", 2)
    monkeypatch.setattr(App, "_turn_seconds_max", lambda *_: 0)
    first = await scene.start(b"id", format=Avro())
    second = await scene.start(b"second")
    with pytest.raises(SendError, match="too many records wait"):
        await scene.app.send("t", b"third")
    with pytest.raises(SendError, match="an earlier send to this topic still waits"):
        await second
    scene.recover()
    await first
    assert scene.queued == [b"id"]
