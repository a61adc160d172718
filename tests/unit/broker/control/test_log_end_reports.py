from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from broker.control import log_end_reports
from broker.control.log_end_reports import LogEndReporter, PartitionId
from broker.control.metadata_cache import MetadataCache
from broker.control.requests import LogEndPosition
from controller.generated import metadata_pb2 as pb
from controller.metadata.codec import decode_snapshot, encode_snapshot
from ottla.core.errors import ErrorCode, ProtocolError
from tests.support.controller.cluster_states import Cluster
from tests.support.virtual_time import run_on_virtual_time
from tests.support.waiting import async_wait_until


class Harness:
    """Broker 1 of two that have both lost data: the partition waits for what their logs hold."""

    def __init__(self) -> None:
        self.cluster = Cluster(2)
        self.cluster.topic("t", [1, 2])
        for broker_id in (1, 2):
            self.cluster.start(broker_id, stop=pb.STOP_STATE_UNCLEAN)
        self.cache = MetadataCache()
        self.open = True
        self.failures = 0
        self.epoch_starts = ((0, 0), (1, 5), (3, 40))
        self.sent: list[pb.ReportLogEnds] = []
        self.reports = LogEndReporter(1, self.cache, self.positions, self.send)

    def positions(self, wanted: Sequence[PartitionId]) -> list[LogEndPosition]:
        history = {"log_start_offset": 2, "epoch_starts": self.epoch_starts}
        return [LogEndPosition(*key, 3, 44, **history) for key in wanted] if self.open else []

    async def send(self, report: pb.ReportLogEnds) -> None:
        if self.failures:
            self.failures -= 1
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT)
        self.sent.append(report)
        self.cluster.do(
            report_log_ends=pb.ReportLogEnds(
                broker_id=1, broker_epoch=self.cluster.epoch(1), partitions=report.partitions
            )
        )
        self.tell()

    def tell(self) -> None:
        state, _ = decode_snapshot(encode_snapshot(self.cluster.state, 0))
        self.cache.install(state, self.cache.offset + 1, 1)

    async def run_until_sent(self) -> None:
        running = asyncio.ensure_future(self.reports.run())
        await async_wait_until(lambda: self.sent)
        await asyncio.sleep(0.01)
        running.cancel()


@pytest.fixture(autouse=True)
def _short_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_end_reports, "RETRY_MS", 1)


def test_who_is_asked_tells_once() -> None:
    async def test() -> None:
        harness = Harness()
        assert harness.cluster.partition().leader_id is None
        harness.tell()
        await harness.run_until_sent()
        (report,) = harness.sent
        (told,) = report.partitions
        assert (told.index, told.last_epoch, told.log_end_offset) == (0, 3, 44)

    run_on_virtual_time(test())


@pytest.mark.parametrize(
    ("level", "start", "epoch_starts"), [(31, 0, ()), (32, 2, ((1, 5), (3, 40)))]
)
def test_the_start_and_the_newest_epochs_are_reported_from_level_32_on(
    level: int, start: int, epoch_starts: tuple, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def test() -> None:
        harness = Harness()
        harness.cluster.state.features["metadata.version"] = level
        harness.tell()
        await harness.run_until_sent()
        (end,) = harness.cluster.partition().log_ends
        assert (end.log_start_offset, end.epoch_starts) == (start, epoch_starts)

    monkeypatch.setattr(log_end_reports, "EPOCHS_PER_LOG_MAX", 2)
    run_on_virtual_time(test())


def test_many_partitions_are_reported_in_several_commands(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        harness = Harness()
        harness.cluster.topic("u", [1, 2], [1, 2])
        for broker_id in (1, 2):
            harness.cluster.start(broker_id, stop=pb.STOP_STATE_UNCLEAN)
        harness.tell()
        await harness.run_until_sent()
        assert [len(report.partitions) for report in harness.sent] == [2, 1]

    monkeypatch.setattr(log_end_reports, "ITEMS_PER_COMMAND_MAX", 2)
    run_on_virtual_time(test())


def test_a_log_that_is_not_open_yet_and_a_lost_controller_are_waited_for() -> None:
    async def test() -> None:
        harness = Harness()
        harness.open = False
        harness.failures = 2
        harness.tell()
        asyncio.get_running_loop().call_later(0.01, setattr, harness, "open", True)
        await harness.run_until_sent()
        assert len(harness.sent) == 1

    run_on_virtual_time(test())


def test_who_is_not_asked_says_nothing() -> None:
    async def test() -> None:
        harness = Harness()
        running = asyncio.ensure_future(harness.reports.run())
        healthy = Cluster(2)
        healthy.topic("t", [1, 2])
        harness.cluster = healthy
        harness.tell()
        await asyncio.sleep(0.01)
        running.cancel()
        assert harness.sent == []

    run_on_virtual_time(test())


def test_an_unclean_election_is_advised_only_for_the_partitions_that_lost_a_disk() -> None:
    cluster = Cluster(2)
    cluster.topic("t", [1], [2])
    cluster.topic("u", [1])
    for broker_id in (1, 2):
        cluster.fence(broker_id)
    t, u = (cluster.state.topic_ids[name] for name in "tu")

    def scopes(*keys: PartitionId) -> list[str]:
        steps = log_end_reports._unclean_election_commands(cluster.state, {*keys})
        assert all(step.loses_records for step in steps)
        return [" ".join(step.command[4:]) for step in steps]

    assert scopes((t, 0), (u, 0)) == ["--topic t --partition 0", "--topic u"]
    assert scopes((t, 0), (t, 1), (u, 0)) == [""]
