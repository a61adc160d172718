"""A broker with a disk in memory reports the replicas of deleted topics that it lacks."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

import pytest

from broker.control.metadata_cache import MetadataCache
from broker.replication.logs import erased_replicas
from broker.replication.logs.erased_replicas import ErasedReplicaReporter
from controller.generated import metadata_pb2 as pb
from ottla.core.errors import ErrorCode, ProtocolError
from storage.config import LogConfig
from tests.support.broker.replica_manager import IsrController
from tests.support.controller.cluster_states import Cluster
from tests.support.in_loop import in_loop
from tests.support.storage.disk import Disk
from tests.support.waiting import async_wait_until
from tests.unit.controller.topic_deletions import delete, undelete


class Broker(IsrController):
    """Broker 1, which has no folder of the deleted topic `t`, and its controller."""

    def __init__(self) -> None:
        super().__init__()
        self.cluster = Cluster(1, min_insync=1)
        self.cluster.topic("t", [1])
        self.topic_id = delete(self.cluster).topic_id
        self.failures = 0
        self.logs = Disk().manager
        metadata = MetadataCache()
        metadata.state = self.cluster.state
        self.reporter = ErasedReplicaReporter(1, self.logs, metadata, self)

    async def report_erased_replicas(self, topic_id: bytes, indexes: Sequence[int]) -> None:
        if self.failures:
            self.failures -= 1
            raise ProtocolError(ErrorCode.REQUEST_TIMED_OUT)
        report = pb.ReportErasedReplicas(
            broker_id=1, broker_epoch=self.cluster.epoch(1), topic_id=topic_id, indexes=indexes
        )
        assert not self.cluster.do(report_erased_replicas=report).error_code

    def is_erased(self) -> bool:
        ((_, undeletion),) = self.cluster.state.undeletable_topics()
        return bool(undeletion.erased)


@in_loop
async def test_a_missing_folder_is_reported_even_if_the_first_report_fails(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(erased_replicas, "CHECK_INTERVAL_MS", 1)
    broker = Broker()
    broker.failures = 1
    task = asyncio.create_task(broker.reporter.run())
    await async_wait_until(broker.is_erased)
    task.cancel()
    assert undelete(broker.cluster, broker.topic_id).error_code == ErrorCode.INVALID_CONFIG


@in_loop
async def test_a_topic_can_be_undeleted_again_when_its_folder_returns() -> None:
    broker = Broker()
    await broker.reporter.check()
    assert not broker.is_erased()
    await broker.reporter.check()
    assert broker.is_erased()
    broker.logs.open_log("t", 0, broker.topic_id, LogConfig())
    broker.logs.release_log(broker.topic_id, 0)
    await broker.reporter.check()
    await broker.reporter.check()
    assert not undelete(broker.cluster, broker.topic_id).error_code


@in_loop
async def test_a_broker_with_an_offline_directory_reports_nothing() -> None:
    broker = Broker()
    broker.logs.directories[0].fail(OSError("the disk is gone"))
    await broker.reporter.check()
    await broker.reporter.check()
    assert not broker.is_erased()
