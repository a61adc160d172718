"""Folders that are set aside are the last source of a repair."""

import shutil

import pytest

from broker.repair.status import RangeState
from ottla.record.batch import iter_headers
from storage.directories.marks import partition_metadata_text
from tests.support.in_loop import in_loop
from tests.support.storage.rot import flip
from tests.unit.broker.repair.repairing_brokers import brokers_of

FIRST_SEGMENT = f"{0:020d}.log"


def set_aside(tmp_path, node_id, ending):
    """Copy the log of broker 1."""
    folder = tmp_path / str(node_id) / f"events-0.{'a' * 32}-{ending}"
    return shutil.copytree(tmp_path / "1" / "events-0", folder)


def wipe(path):
    """Leave no checksum by which the batches could be recognised."""
    with path.open("r+b") as file:
        file.seek(500)
        file.write(bytes(500))


@pytest.mark.parametrize(("node_id", "ending"), [(1, "damaged"), (2, "diverged"), (3, "stray")])
@in_loop
async def test_any_broker_can_have_the_only_intact_copy(tmp_path, node_id, ending):
    async with brokers_of(tmp_path, (1,)) as brokers:
        whole = brokers.content(1)
        flip(set_aside(tmp_path, node_id, ending), 8, "records")
        brokers.flip(1, 4, 18)
        await brokers.repaired(1)
        assert brokers.content(1) == whole


@pytest.mark.parametrize("index", ["right", "wrong"])
@in_loop
async def test_a_stray_folder_replaces_batches_that_cannot_be_recognised(tmp_path, index):
    async with brokers_of(tmp_path, (1,)) as brokers:
        whole = brokers.content(1)
        second, _ = [*iter_headers(whole)][1]
        entry = (3).to_bytes(4) + (second + (index == "wrong")).to_bytes(4)
        (set_aside(tmp_path, 3, "stray") / FIRST_SEGMENT).with_suffix(".index").write_bytes(entry)
        wipe(tmp_path / "1" / "events-0" / FIRST_SEGMENT)
        await brokers.repaired(1)
        assert brokers.content(1) == whole


@in_loop
async def test_a_doubtful_folder_is_named_instead_of_giving_its_records_up(tmp_path):
    async with brokers_of(tmp_path, (1,)) as brokers:
        folder = set_aside(tmp_path, 3, "diverged")
        wipe(tmp_path / "1" / "events-0" / FIRST_SEGMENT)
        stuck = await brokers.stuck(1)
        assert stuck.state is RangeState.WAITING
        assert f"{folder} on broker 3" in stuck.reason


@pytest.mark.parametrize("other", ["topic", "history"])
@in_loop
async def test_the_folder_of_another_log_is_no_source(tmp_path, other):
    async with brokers_of(tmp_path, (1,)) as brokers:
        folder = set_aside(tmp_path, 3, "stray")
        if other == "topic":
            (folder / "partition.metadata").write_bytes(partition_metadata_text(b"o" * 16))
        else:
            data = bytearray((folder / FIRST_SEGMENT).read_bytes())
            for position, _ in iter_headers(bytes(data)):
                data[position + 15] = 7  # the leader epoch
            (folder / FIRST_SEGMENT).write_bytes(data)
        brokers.flip(1, 4)
        assert (await brokers.stuck(1)).state is RangeState.NO_COPY


@in_loop
async def test_a_running_broker_keeps_a_replica_that_is_given_up(tmp_path):
    async with brokers_of(tmp_path, (1, 2)) as brokers:
        whole = brokers.content(1)
        brokers.flip(1, 4)
        brokers.change(replicas=(1,), isr=(1,), leader_epoch=1, given_up_replicas=(2,))
        await brokers.repaired(1)
        assert brokers.content(1) == whole
