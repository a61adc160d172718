"""Which broker runs the tasks of a link, and what happens if one fails."""

import asyncio
from dataclasses import MISSING, fields, replace
from unittest.mock import Mock

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.mirror.context import MirrorContext
from broker.mirror.service import RESTART_MS, MirrorService
from controller.metadata.mirror_state import MirrorLinkRemoved
from ottla.core.errors import ProtocolError
from tests.support.controller.cluster_states import Cluster
from tests.support.virtual_time import run_on_virtual_time
from tests.unit.controller.mirror_states import LINK


def broker_2():
    parts = {one.name: Mock() for one in fields(MirrorContext) if one.default_factory is MISSING}
    context = MirrorContext(**parts | {"node_id": 2, "metadata": MetadataCache()})
    context.metadata.install(Cluster(2).state, 1, 1)
    return context


def test_only_the_runner_runs_a_link_and_a_failed_task_begins_again():
    context, events = broker_2(), []

    async def task(name):
        events.append(name)
        if len(events) == 1:
            raise ValueError("an odd response")
        try:
            await asyncio.Event().wait()
        finally:
            events.append("ended")

    async def after(record):
        count = len(events)
        context.metadata.apply([record], context.metadata.offset + 1, 1)
        await asyncio.sleep(2 * RESTART_MS / 1000)
        return events[count:]

    async def story():
        service = MirrorService(context)
        service._broker_tasks, service._link_tasks = [], [task]
        running = asyncio.create_task(service.run())
        first = context.state.brokers[1]
        assert await after(LINK) == []
        assert await after(replace(first, fenced=True)) == ["old", "old"]
        assert await after(first) == ["ended"]
        assert await after(replace(first, in_controlled_shutdown=True)) == ["old"]
        assert await after(replace(LINK, source_cluster_id="another")) == ["ended", "old"]
        assert await after(MirrorLinkRemoved("old")) == ["ended"]
        running.cancel()

    run_on_virtual_time(story())


@pytest.mark.parametrize("request_bytes", [b"", b"\xff", b"7", b'["unknown",1]', b"[[],1]"])
def test_a_call_that_no_part_serves_is_refused(request_bytes):
    with pytest.raises(ProtocolError, match="no such call"):
        asyncio.run(broker_2().respond(request_bytes))
