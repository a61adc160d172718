"""Switches with real logs and the controller's decisions, interrupted at each command."""

from __future__ import annotations

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from broker.mirror.admin import MirrorAdmin, NewMirroredTopic
from broker.mirror.calls import AdminCall
from broker.mirror.context import MirrorContext
from broker.mirror.links import LinkAdminHandlers
from broker.mirror.reporting.monitor import Monitor
from broker.mirror.source import SourceError
from broker.mirror.switches import reversal, switching, tails
from broker.mirror.switches.late_writes import LateWriteWatcher, late_records, query_link_promotion
from broker.mirror.switches.tails import LogEndStateReader
from broker.mirror.syncing.clients import find_clients
from broker.mirror.syncing.findings import skipped_topic_differences
from controller.decisions.commands import apply
from controller.metadata.mirror_state import MirroredTopicRemoved, MirrorLinkRemoved, MirrorState
from controller.metadata.state import FeatureChanged
from ottla.client.model import OffsetSpec
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.text.typed_json import from_json
from ottla.protocol.calls.mirror import Link, Selection
from ottla.protocol.calls.mirror_switch import (
    LinkPromotion,
    OpenTransaction,
    PromotedTopic,
    ReverseRequest,
    SwitchReport,
    SwitchRequest,
)
from tests.support.broker.partitions import TOPIC_ID
from tests.support.controller.cluster_states import Cluster
from tests.support.mirror.model_source import SOURCE_ID, ModelLog, mirroring
from tests.support.virtual_time import on_virtual_time


class Killed(Exception):
    pass


class Broker(MirrorContext):
    """Also stands for the controller, the link's runner, and the connection to the source."""

    def __init__(self, target):
        self.target, self.logs = target, target.source.logs
        self.clock, self.metadata, self.replicas = target.clock, target.metadata, target.replicas
        self.node_id, self.cluster_id, self.has_authorizer = 1, "here", False
        self.audit_topic, self.schemas_topic = "_audit", "_schemas"
        self.topic_defaults = {}
        self.actions, self._handlers, self.skipped = {}, {}, {}
        self.admin = MirrorAdmin(self, self.metadata)
        self.controller = SimpleNamespace(catch_up=SimpleNamespace(wait=lambda _: asyncio.sleep(0)))
        self.steps, self.hooks = 0, {}
        """Step 1 precedes the first command, step 2 follows it, and so on."""
        self.promotion, self.topic_errors, self.is_syncing = None, {}, False

    async def execute(self, command, timeout_ms, **options):
        await self._step()
        command.controller_epoch = self.state.controller_epoch
        decision = apply(self.state.copy(), 100 * self.steps, command)
        assert not decision.result.error_code, decision.result.message
        self.target.node.tell(*decision.records)
        await self._step()
        return SimpleNamespace(offset=0, result=decision.result)

    async def _step(self):
        self.steps += 1
        if self.steps in self.hooks:
            await self.hooks[self.steps]()

    async def final_sync(self, topics, group_ids):
        return set()

    def differences(self, **options):
        return [*skipped_topic_differences(self.link("link"), self, "_schemas")]

    async def offsets(self, partitions, spec=OffsetSpec.LATEST, isolation=None):
        bound = "end" if spec is OffsetSpec.LATEST else "start"
        return {key: getattr(self.logs[key[1]], bound) for key in partitions}

    async def read(self, function, *arguments, **options):
        if function in (find_clients, query_link_promotion):
            return self.promotion or ()
        raise SourceError(ErrorCode.NETWORK_EXCEPTION, "the source is unreachable")

    async def switch(self, action):
        call = AdminCall(lambda kind: SwitchRequest(name="link"))
        return from_json(SwitchReport, await self.actions[action](call))

    async def reverse(self, *, sets_aside=False, is_trial=False):
        request = ReverseRequest(name="link", bootstrap="source:9092", sets_aside=sets_aside)
        return await self.actions["reverse"](AdminCall(lambda kind: request, is_trial=is_trial))

    async def become_former_source(self, *end_offsets):
        self.target.node.tell(MirroredTopicRemoved(TOPIC_ID), MirrorLinkRemoved("link"))
        topic = PromotedTopic(name="topic", source_topic_id=TOPIC_ID.hex(), end_offsets=end_offsets)
        link = Link(name="link", bootstrap="", source_cluster_id="here")
        self.promotion = LinkPromotion(link=link, is_complete=True, topics=(topic,))
        await asyncio.sleep(1)


async def kill():
    raise Killed


@contextlib.asynccontextmanager
async def running(settings=None):
    """Two partitions with two records each."""

    async def new_mirrors(*arguments):
        return [NewMirroredTopic("topic", SOURCE_ID, 2, 1)]

    logs = [ModelLog(), ModelLog()]
    for log in logs * 2:
        log.write()
    async with (
        mirroring(*logs, settings=settings, syncs_groups=False) as target,
        asyncio.TaskGroup() as group,
    ):
        target.node.tell(FeatureChanged("metadata.version", 28))
        target.node.tell(Cluster(1).state.brokers[1])
        target.set_link(revision=1)
        broker = Broker(target)
        source = SimpleNamespace(
            topics=lambda: target.source.topics(None),
            confirmed_topics=lambda: target.source.topics(None),
            offsets=broker.offsets,
            call=broker.read,
            close=target.source.close,
        )
        runners = SimpleNamespace(of=lambda _: broker, running={"link": broker})
        parts = broker, target.copier, runners, LateWriteWatcher(broker)
        served = switching.SwitchService(*parts, Monitor(*parts).differences)
        LinkAdminHandlers(broker, LogEndStateReader(broker, target.copier))
        tasks = [group.create_task(served.run("link")), group.create_task(target.wait(3_600))]
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(switching, "Source", lambda link: source)
            patch.setattr(reversal, "preview_changes", lambda *_: asyncio.sleep(0, []))
            patch.setattr(reversal, "plan_mirrored_topics", new_mirrors)
            await asyncio.sleep(1)
            yield broker, target
        for task in tasks:
            task.cancel()


@pytest.mark.parametrize("step", range(1, 5))
@on_virtual_time
async def test_a_killed_promotion_is_complete_or_mirrors_again(step):
    async with running() as (broker, target):
        broker.hooks[step] = kill
        with pytest.raises(Killed):
            await broker.switch("promote")
        await asyncio.sleep(2)
        assert target.mirrored.state == ("promoted" if step == 4 else "mirroring")
        assert broker.link("link").is_promoted == (step == 4)
        broker.logs[0].write()
        report = await broker.switch("promote")
        assert not report.obstacles
        assert report.topics[0].end_offsets == (2 if step == 4 else 3, 2)
        assert target.mirrored.state is MirrorState.PROMOTED


@pytest.mark.parametrize("step", [1, 2])
@on_virtual_time
async def test_a_promotion_does_not_tear_a_transaction_that_begins_at_the_last_moment(step):
    async def begin():
        broker.logs[0].begin(7)
        await asyncio.sleep(1)

    async with running() as (broker, target):
        broker.hooks[step] = begin
        assert "still receives records" in (await broker.switch("promote")).obstacles[0]
        assert target.mirrored.state is MirrorState.MIRRORING
        broker.logs[0].finish(7, is_commit=True)
        assert not (await broker.switch("promote")).obstacles
        assert target.records() == broker.logs[0].records()


@on_virtual_time
async def test_a_copy_that_is_behind_or_not_replicated_is_not_promoted():
    async with running() as (broker, target):
        target.elect(replicas=(1, 2))
        broker.logs[1].high_watermark = 2
        for log in broker.logs:
            log.write()
        first, second = (await broker.switch("promote")).obstacles
        assert "(topic-0), the last records are not replicated" in first
        assert "(topic-1), the copy is behind" in second
        assert not broker.steps


@on_virtual_time
async def test_a_promotion_waits_while_the_bytes_of_one_batch_arrive(monkeypatch):
    async with running() as (broker, _):
        loop, log = asyncio.get_running_loop(), broker.logs[0]
        monkeypatch.setattr(tails, "slow_response_bytes", lambda link: int(loop.time()))
        log.high_watermark = 2
        log.write()
        loop.call_later(30, setattr, log, "high_watermark", None)
        assert not (await broker.switch("promote")).obstacles


@on_virtual_time
async def test_a_promotion_succeeds_only_when_every_leader_accepts_writes():
    async def lose_leader():
        target.elect(None)

    async with running() as (broker, target):
        broker.hooks[4] = lose_leader
        assert "no leader responds" in (await broker.switch("promote")).obstacles[0]
        target.elect()
        assert not (await broker.switch("promote")).obstacles


@pytest.mark.parametrize("step", range(1, 7))
@on_virtual_time
async def test_a_killed_failover_aborts_each_transaction_once_and_reports_the_torn_one(step):
    async with running() as (broker, target):
        for log in broker.logs:
            log.begin(7)
        broker.logs[1].finish(7, is_commit=True)
        await asyncio.sleep(1)
        target.source.is_down, broker.hooks[step] = True, kill
        with pytest.raises(Killed):
            await broker.switch("failover")
        await asyncio.sleep(2)
        assert target.mirrored.state == ("mirroring" if step == 1 else "promoted")
        (topic,) = (await broker.switch("failover")).topics
        assert topic.end_offsets == (3, 4)
        assert topic.aborted == (OpenTransaction(producer_id=7, partition=0, first_offset=2),)
        assert topic.doubtful_producer_ids == (7,)
        assert (
            target.partition().consumer_view.last_stable_offset
            == target.partition().log_end_offset
            == 4
        )


@on_virtual_time
async def test_a_failover_ends_by_itself_when_a_missing_leader_returns():
    async with running() as (broker, target):
        target.elect(None)
        assert "as soon as it can" in (await broker.switch("failover")).obstacles[-1]
        assert "failover has not ended" in (await broker.switch("promote")).obstacles[0]
        target.elect()
        await asyncio.sleep(2)
        assert target.mirrored.state is MirrorState.PROMOTED


@pytest.mark.parametrize(
    ("policy", "outage_seconds", "is_retained"),
    [("delete", 1, False), ("delete", 12, True), ("compact", 12, False)],
)
@on_virtual_time
async def test_only_an_outdated_copy_loses_its_retention(policy, outage_seconds, is_retained):
    async with running({"retention.ms": "20000", "cleanup.policy": policy}) as (broker, target):
        await asyncio.sleep(15)
        target.source.is_down, broker.hooks[4] = True, kill
        await asyncio.sleep(outage_seconds)
        with pytest.raises(Killed):
            await broker.switch("failover")
        (topic,) = (await broker.switch("failover")).topics
        found = topic.former_retention_ms, target.partition().log.config.retention_ms
        assert found == ((20_000, None) if is_retained else (None, 20_000))


@on_virtual_time
async def test_a_copy_that_has_just_stopped_keeps_its_records_in_a_failover():
    async with running() as (broker, target):
        target.set_state(MirrorState.STOPPED, "the source was truncated")
        assert not (await broker.switch("failover")).obstacles
        assert target.partition().log.config.retention_ms is None


@on_virtual_time
async def test_a_failover_names_the_topics_that_have_no_copy():
    async with running() as (broker, _):
        broker.skipped["orders"] = "the link's user lacks a right"
        assert "cannot copy 1 topic (orders)" in str((await broker.switch("failover")).notes)


@on_virtual_time
async def test_a_reversal_announces_the_records_that_it_deletes():
    async with running() as (broker, target):
        await broker.become_former_source(2, 2)
        assert not (await broker.reverse(is_trial=True)).notes
        broker.logs[0].start = 1
        for is_trial in (True, False):
            assert len(target.records()) == 2
            (note,) = (await broker.reverse(is_trial=is_trial)).notes
            assert "deletes them here too: up to 1." in note


@pytest.mark.parametrize("sets_aside", [False, True])
@on_virtual_time
async def test_a_topic_that_cannot_continue_is_not_trimmed_by_the_attempt(sets_aside):
    async with running() as (broker, _):
        await broker.become_former_source(2, 2)
        broker.logs[1].write()
        broker.logs[0].start, broker.logs[1].start = 2, 3
        report = await broker.reverse(sets_aside=sets_aside)
        assert (len(report.diverged), report.notes) == (1, ())
        await asyncio.sleep(2)
        assert (
            broker.replicas.partition(
                broker.state.topics[TOPIC_ID].name, 0
            ).consumer_view.start_offset
            == 0
        )
        assert bool(broker.state.mirror_links) == sets_aside


@on_virtual_time
async def test_resuming_does_not_skip_the_checks_of_an_interrupted_reversal():
    async with running() as (broker, target):
        await broker.become_former_source(1, 2)
        broker.logs[0].start, broker.hooks[2] = 2, kill
        with pytest.raises(Killed):
            await broker.reverse(sets_aside=True)
        wanted = Selection(name="link", topics=("topic",))
        with pytest.raises(ProtocolError, match="repeat 'ottla mirror reverse link'"):
            await broker.actions["resume"](AdminCall(lambda kind: wanted))
        await asyncio.sleep(2)
        assert len(target.records()) == 2


@pytest.mark.parametrize("has_diverged", [False, True])
@pytest.mark.parametrize("step", range(1, 5))
@on_virtual_time
async def test_a_killed_reversal_continues_and_keeps_every_record(step, has_diverged):
    async with running() as (broker, target):
        await broker.become_former_source(1 if has_diverged else 2, 2)
        broker.logs[0].write()
        broker.hooks[step] = kill
        with pytest.raises(Killed):
            await broker.reverse(sets_aside=True)
        assert broker.state.is_mirrored(broker.state.topic_ids["topic"]) == (step > 1)
        report = await broker.reverse(sets_aside=True)
        assert (report.obstacles, len(report.diverged)) == ((), has_diverged)
        assert broker.link("link").generation == 1
        await asyncio.sleep(2)
        assert target.records() == broker.logs[0].records()
        name = "diverged-1.topic" if has_diverged else "topic"
        assert broker.state.topics[TOPIC_ID].name == name
        assert broker.replicas.partition(name, 0).log_end_offset == (2 if has_diverged else 3)


@on_virtual_time
async def test_a_log_with_the_same_end_and_other_records_is_set_aside_only_with_consent():
    async with running() as (broker, target):
        await broker.become_former_source(2, 2)
        broker.logs[0].truncate(1)
        broker.logs[0].write()
        kept, broker.hooks[4] = target.records(), kill
        with pytest.raises(Killed):
            await broker.reverse()
        assert "or recreated; --set-aside" in (await broker.reverse()).obstacles[0]
        assert target.records() == kept
        assert not (await broker.reverse(sets_aside=True)).obstacles
        assert broker.state.topics[TOPIC_ID].name == "diverged-1.topic"


@pytest.mark.parametrize(
    ("topic_id", "ends", "late"),
    [
        ("aa", (5, 2), 0),
        ("aa", (7, 0), 2),
        ("aa", (5, 3), 1),
        ("aa", (5, 2, 4), 4),
        ("bb", (1,), 1),
    ],
)
def test_late_records_count_also_in_new_truncated_and_recreated_logs(topic_id, ends, late):
    topic = PromotedTopic(
        name="t", source_topic_id="aa", end_offsets=(5, 5), source_end_offsets=(None, 2)
    )
    logs = {("t", index): range(end) for index, end in enumerate(ends)}
    assert late_records([topic], {"t": topic_id}, logs) == ({"t": late} if late else {})
