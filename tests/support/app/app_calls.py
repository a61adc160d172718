"""Calls the handlers of an app as its workers do, without a cluster."""

from __future__ import annotations

import asyncio

from confluent_kafka import Message

from ottla.app.calls import Caller, Work
from ottla.app.codecs import SchemaRegistry
from ottla.app.interfaces import Services


def message(value, key=None, offset=0, **headers):
    pairs = [(name, text.encode()) for name, text in headers.items()]
    return Message(
        topic="t", partition=0, offset=offset, key=key, value=value.encode(), headers=pairs
    )


class Calls:
    """Of the app's only listener."""

    def __init__(self, app):
        (listener,) = app.listeners
        self.exits = []
        self.caller = Caller(
            listener, Services(None, None, SchemaRegistry(), halt=self.exits.append)
        )

    async def work(self, *records):
        work = Work([message(one) if isinstance(one, str) else one for one in records], 1)
        while work.error is None and work.unstarted.__length_hint__():
            if self.caller.is_async:
                await self.caller.call_async(work)
            else:
                await asyncio.to_thread(self.caller.call_blocking, work)
        return work


def called(app, *records):
    return asyncio.run(Calls(app).work(*records))


def answers(work):
    if work.error is not None:
        raise work.error
    return [value.decode() for value in work.outputs.values]
