"""What the buffer of a listener keeps while the writer makes no progress."""

from __future__ import annotations

import asyncio

import pytest
from confluent_kafka import Message

from ottla.app import App
from ottla.app.calls import Caller
from ottla.app.codecs import SchemaRegistry
from ottla.app.connection import Connection
from ottla.app.engine.bookmark import Bookmark
from ottla.app.engine.commit_buffer import BATCH_BYTES_MAX, BATCH_SOURCE_BYTES_MAX, CommitBuffer
from ottla.app.engine.scheduler import Scheduler
from ottla.app.engine.workers import Workers
from ottla.app.interfaces import Services

MEBIBYTE = bytes(2**20)
FETCH_RECORDS = 2


async def handled_without_a_writer(handler, value, **options):
    """How many of 1,000 records the handler finishes before the buffer is full."""
    app = App("a")
    app.listener("t", to="u", **options)(handler)
    listener, counts = app.listeners[0], []
    services = Services(Connection("a", "localhost:1", {}), None, SchemaRegistry())
    scheduler = Scheduler()
    scheduler.assign(("t", 0), Bookmark())
    buffer = CommitBuffer(None, scheduler, exactly_once=False)
    caller = Caller(listener, services)
    workers = Workers(listener, services, caller, scheduler, buffer, counts.append)
    task = asyncio.create_task(workers.work())
    for first in range(0, 1_000, FETCH_RECORDS):
        offsets = range(first, first + FETCH_RECORDS)
        scheduler.add(("t", 0), [Message(offset=one, value=value) for one in offsets])
        while buffer.has_capacity and sum(counts) < offsets.stop:
            assert not task.done()
            workers.wake()
            await asyncio.sleep(0)
    task.cancel()
    return sum(counts)


async def small_answer(value: bytes):
    return b"ok"


async def small_answers(values: list[bytes]):
    return [b"ok"] * len(values)


@pytest.mark.parametrize(("handler", "batch"), [(small_answer, None), (small_answers, 2)])
def test_small_answers_do_not_keep_any_number_of_large_records(handler, batch):
    handled = asyncio.run(handled_without_a_writer(handler, MEBIBYTE, batch=batch))
    assert handled == BATCH_SOURCE_BYTES_MAX // len(MEBIBYTE)


def test_large_answers_fill_a_commit_batch():
    async def handler(value: bytes):
        return MEBIBYTE

    handled = asyncio.run(handled_without_a_writer(handler, b"v"))
    assert handled == BATCH_BYTES_MAX // len(MEBIBYTE)
