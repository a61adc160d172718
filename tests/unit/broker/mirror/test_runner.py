"""The rounds of a link, between a scripted source and a scripted broker."""

import asyncio
import contextlib
import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from broker.coordinators.groups.mirrored_offsets import MirroredOffsetUpdate
from broker.mirror.reporting.monitor import Monitor
from broker.mirror.source import SourceTopics
from broker.mirror.syncing import runner
from broker.mirror.syncing.client_settings import SourceGroupSettings
from broker.mirror.syncing.groups import FULL_ROUND_INTERVAL_MS
from broker.mirror.syncing.source_groups import SourceGroupOffsets
from broker.mirror.syncing.source_members import read_active_groups
from broker.mirror.syncing.topics import SourceTopicSettings, TopicSync
from controller.metadata.state import TOPIC
from ottla.client.model import PartitionDescription, TopicDescription
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.virtual_time import on_virtual_time
from tests.unit.controller.mirror_states import LINK, OTHER, SOURCE, mirrored


class Source:
    """Has topic t and group g."""

    def __init__(self):
        self.topic_id = self.next_topic_id = SOURCE
        self.offset, self.delays = 5, {}
        self.settings = {"cleanup.policy": "compact"}
        self.fits = self.close = Mock()

    async def topics(self, names=None):
        partitions = (PartitionDescription(0, 1, 0, (1,), (1,), ()),)
        topic = TopicDescription("t", self.topic_id, False, partitions)
        self.topic_id = self.next_topic_id
        return SourceTopics("source", {"t": topic})

    async def call(self, function, *args, **kwargs):
        await asyncio.sleep(self.delays.get(function.__name__, 0))
        return {
            "read_settings": {"t": SourceTopicSettings(self.settings)},
            "read_group_settings": SourceGroupSettings(is_complete=True),
            "read_groups": SourceGroupOffsets({"g": {("t", 0): (self.offset, "")}}),
        }.get(function.__name__, ())


class Context:
    node_id = 1
    audit_topic, schemas_topic = None, "_schemas"

    def __init__(self):
        self.state, self.stored, self.actions, self.topic_defaults = mirrored().state, [], {}, {}
        self.state.mirror_links["old"] = replace(LINK, syncs_rights=False)
        self.link, self.clock, self.timestamp_ms = self.state.mirror_links.get, self, self.now_ms
        self.partition = SimpleNamespace(is_leader=True, high_watermark=10)
        self.replicas = SimpleNamespace(maybe_partition=lambda *_: self.partition)
        self.groups, self.serve = Mock(topic=AsyncMock()), Mock()
        self.admin = Mock(create_topics=AsyncMock(return_value={}), follow=AsyncMock())
        self.admin.put_link, self.has_authorizer = AsyncMock(), False

    def now_ms(self):
        return round(asyncio.get_running_loop().time() * 1000)

    async def changed(self, timeout_ms):
        await asyncio.sleep(timeout_ms / 1000)

    async def call(self, broker_id, name, arguments, timeout_ms=0):
        if name != "groups.store":
            return [{}, []] if name == "groups.count" else []
        [(_, _, [row])] = json.loads(arguments[1])
        self.stored.append(MirroredOffsetUpdate(*row).capped_offset(None))
        return {"kept": [], "faults": []}


@pytest.fixture
def source(monkeypatch):
    source = Source()
    monkeypatch.setattr(runner, "Source", lambda link: source)
    return source


@contextlib.asynccontextmanager
async def running(part):
    async with asyncio.TaskGroup() as group:
        task = group.create_task(part.run("old"))
        await asyncio.sleep(0.5)
        yield part
        task.cancel()


@on_virtual_time
async def test_idle_offsets_are_sent_rarely_and_changed_ones_at_once(source):
    context = Context()
    async with running(runner.LinkRunnerRegistry(context)):
        await asyncio.sleep(FULL_ROUND_INTERVAL_MS / 1000 + 3)
        assert context.stored == [5, 5]
        source.offset = 20
        await asyncio.sleep(3)
        assert context.stored[2:] == [10, 10, 10]
        context.partition.high_watermark = 30
        await asyncio.sleep(3)
        assert context.stored[5:] == [20]


@pytest.mark.parametrize("slow", ["read_groups", "read_settings"])
@on_virtual_time
async def test_a_link_is_syncing_until_its_first_rounds_have_ended(source, slow):
    source.delays[slow] = 5
    async with running(runner.LinkRunnerRegistry(Context())) as runners:
        assert runners.of("old").is_syncing
        await asyncio.sleep(5)
        assert not runners.of("old").is_syncing


@on_virtual_time
async def test_an_old_list_of_clients_is_not_shown(source):
    async with running(runner.LinkRunnerRegistry(Context())) as runners:
        assert await runners.of("old").clients() == ()
        source.delays["find_clients"] = 5
        await asyncio.sleep(60)
        assert await runners.of("old").clients() is None


@on_virtual_time
async def test_a_link_whose_runner_has_failed_has_a_problem_and_no_lag(source):
    context = Context()
    runners = runner.LinkRunnerRegistry(context)
    async with running(Monitor(context, None, runners, Mock(problems=lambda _: ()))) as monitor:
        async with running(runners):
            await asyncio.sleep(4)
            assert ([*monitor.latest], [*monitor.problems()]) == (["old"], [])
        await asyncio.sleep(30)
        assert not monitor.latest
        assert "follows no new topics" in next(monitor.problems()).cause


@pytest.mark.parametrize(("topic_id", "count"), [(SOURCE, 1), (OTHER, 0)])
@on_virtual_time
async def test_a_topic_that_is_recreated_during_a_round_changes_no_setting(source, topic_id, count):
    context, source.next_topic_id = Context(), topic_id
    await TopicSync(context).sync(LINK, source, ["t"])
    assert len(context.admin.follow.call_args.args[0]) == count


def test_a_group_whose_coordinator_moves_does_not_count_as_inactive():
    group = Mock(group_id="g", error_code=ErrorCode.NOT_COORDINATOR)
    connection = Mock(request_all=Mock(return_value=[Mock(groups=[group])]))
    with pytest.raises(ProtocolError, match="NOT_COORDINATOR"):
        read_active_groups(connection, [group])


@pytest.mark.parametrize(
    ("change", "rounds"),
    [
        ({"retention.ms": "4"}, 3),
        ({"retention.bytes": "4"}, 3),
        ({"cleanup.policy": "compact"}, 3),
        ({"retention.ms": "6"}, 0),
        ({"retention.ms": "-1"}, 0),
    ],
)
@on_virtual_time
async def test_only_a_setting_that_deletes_more_waits(source, change, rounds):
    context = Context()
    present = context.state.configs[TOPIC, "t"] = {"cleanup.policy": "delete", "retention.ms": "5"}
    source.settings = present | change
    async with running(runner.LinkRunnerRegistry(context)):
        await asyncio.sleep(10)
    sent = [bool(one.args[0]) for one in context.admin.follow.call_args_list]
    assert sent.index(True) == rounds
