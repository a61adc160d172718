"""Broker 3 has a set-aside folder of a partition that only broker 1 serves."""

import shutil
from contextlib import asynccontextmanager

import pytest

from controller.metadata.state import FeatureChanged, RestoreReleased, TopicRestore
from ottla.core.levels import Level
from storage.directories.marks import partition_metadata_text
from tests.support.broker.replication_harness import TOPIC_ID
from tests.support.in_loop import in_loop
from tests.support.storage.rot import flip
from tests.support.waiting import async_wait_until
from tests.unit.broker.repair.repairing_brokers import brokers_of

END_OFFSET = 20


@asynccontextmanager
async def with_folder(tmp_path, ending="stray", level=Level.LATEST):
    async with brokers_of(tmp_path, (1,)) as brokers:
        brokers.cluster.publish(FeatureChanged("metadata.version", level))
        folder = tmp_path / "3" / f"events-0.{'a' * 32}-{ending}"
        shutil.copytree(tmp_path / "1" / "events-0", folder)
        await brokers.fill(1)
        yield brokers, folder


async def review(brokers, deleted_below=0):
    """Review the folders of broker 3, and return the causes of its problems."""
    cache, state = brokers.cluster.nodes[3].metadata.cache, brokers.cluster.state
    await async_wait_until(
        lambda: (
            (cache.state.topics, cache.state.restores, cache.state.features)
            == (state.topics, state.restores, state.features)
        )
    )
    brokers.log(1).advance_log_start(deleted_below)
    await brokers.repair[3].set_aside_review.review()
    return [problem.cause for problem in brokers.repair[3].set_aside_review.problems()]


def redundant_paths(brokers):
    return brokers.cluster.nodes[3].manager.log_manager.housekeeping.leftovers.redundant_paths


@in_loop
async def test_a_stray_folder_is_removed_once_the_leader_has_deleted_its_last_record(tmp_path):
    async with with_folder(tmp_path) as (brokers, folder):
        (cause,) = await review(brokers, END_OFFSET - 1)
        assert cause == f"{folder} has no records that its partition lacks"
        assert folder.exists()
        assert redundant_paths(brokers) == {str(folder)}
        assert not await review(brokers, END_OFFSET)
        assert not folder.exists()


@pytest.mark.parametrize("ending", ["diverged", "damaged"])
@in_loop
async def test_only_stray_folders_expire(tmp_path, ending):
    async with with_folder(tmp_path, ending) as (brokers, folder):
        await review(brokers, END_OFFSET)
        assert folder.exists()


@pytest.mark.parametrize("doubt", ["gap", "given up", "restore"])
@in_loop
async def test_a_stray_folder_stays_after_a_loss_or_a_restore_is_forgotten(tmp_path, doubt):
    async with with_folder(tmp_path) as (brokers, folder):
        if doubt == "restore":
            brokers.cluster.publish(TopicRestore(TOPIC_ID, "key", TOPIC_ID, True, is_finished=True))
        else:
            brokers.change(
                **{"resume_offset": 1} if doubt == "gap" else {"given_up_replicas": (3,)}
            )
        await review(brokers)
        assert (folder / "keep").exists()
        if doubt == "restore":
            brokers.cluster.publish(RestoreReleased(TOPIC_ID))
        brokers.change(resume_offset=0, given_up_replicas=())
        brokers.repair[3].set_aside_review._to_keep.clear()  # as after a restart
        (cause,) = await review(brokers, END_OFFSET)
        assert f"{folder} has records that its partition lacks" in cause
        assert folder.exists()


@pytest.mark.parametrize(
    "doubt", ["unknown topic", "damaged end", "absent leader", "leader's gap", "old level"]
)
@in_loop
async def test_a_stray_folder_stays_without_a_proof(tmp_path, doubt):
    level = Level.SERVING_MIN if doubt == "old level" else Level.LATEST
    async with with_folder(tmp_path, level=level) as (brokers, folder):
        if doubt == "unknown topic":
            (folder / "partition.metadata").write_bytes(partition_metadata_text(b"o" * 16))
        elif doubt == "damaged end":
            flip(folder, END_OFFSET - 1, "records")
        elif doubt == "absent leader":
            brokers.absent.add(1)
        elif doubt == "leader's gap":
            brokers.log(1).gaps.ranges = (range(10, 12),)
        await review(brokers, END_OFFSET)
        assert folder.exists()
        assert not redundant_paths(brokers)


@in_loop
async def test_records_that_the_leader_has_lost_are_reported_and_kept(tmp_path):
    async with with_folder(tmp_path) as (brokers, folder):
        brokers.log(1).raise_log_start(6, deleted_below=0)
        (cause,) = await review(brokers)
        assert cause == f"{folder} has records that its partition lacks, at or after offset 0"
        assert not redundant_paths(brokers)
        await review(brokers, END_OFFSET)
        assert folder.exists()
