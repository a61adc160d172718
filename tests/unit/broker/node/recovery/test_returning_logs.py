"""A broker renames the folders of the logs that a recovery has adopted."""

from __future__ import annotations

import errno
import itertools

from broker.node.recovery.inventory import read_inventory
from broker.node.recovery.plan import OperatorChoices, plan_recovery
from broker.node.recovery.returning_logs import rename_recovered_logs
from controller.metadata.state import ClusterState
from storage import names
from storage.directories import marks
from storage.directories.directory import LogDirectory, StopState
from tests.support.controller.cluster_states import CLUSTER, Cluster
from tests.support.controller.lost_quorum import log_directory, stray, write_log
from tests.support.storage.memory_vfs import MemoryVfs, SimulatedCrash

OLD_ID, NEW_ID = b"a" * 16, b"b" * 16


def disk() -> MemoryVfs:
    vfs = MemoryVfs()
    log_directory(vfs, "/log")
    return vfs


def recovered(vfs: MemoryVfs, choices: OperatorChoices | None = None) -> ClusterState:
    inventory = read_inventory(vfs, ["/log"])
    assert inventory is not None
    return plan_recovery(
        CLUSTER, [inventory], [], choices or OperatorChoices(), from_voters=False, timestamp_ms=0
    ).state


def start(vfs: MemoryVfs, state: ClusterState) -> LogDirectory:
    directory = LogDirectory("/log", bytes(16), StopState.CLEAN)
    rename_recovered_logs(vfs, [directory], state, 1)
    return directory


def in_use(vfs: MemoryVfs) -> dict[str, bytes | None]:
    return {
        name: marks.read_partition_metadata(vfs, f"/log/{name}")
        for name in vfs.listdir("/log")
        if names.parse_log_folder_name(name)
    }


def test_the_longest_of_several_stray_logs_returns() -> None:
    vfs = disk()
    write_log(vfs, f"/log/{stray('t', 0, 1)}", OLD_ID, 0, 0)
    write_log(vfs, f"/log/{stray('t', 0, 2)}", OLD_ID, 0)
    start(vfs, recovered(vfs))
    assert in_use(vfs) == {"t-0": OLD_ID}
    assert vfs.exists(f"/log/{stray('t', 0, 2)}")


def test_an_empty_log_of_a_later_topic_is_set_aside() -> None:
    vfs = disk()
    write_log(vfs, f"/log/{stray('t', 0)}", OLD_ID, 0)
    write_log(vfs, "/log/t-0", NEW_ID)
    start(vfs, recovered(vfs))
    assert in_use(vfs) == {"t-0": OLD_ID}


def test_two_topics_of_one_name_both_return_after_a_crash_at_any_operation() -> None:
    for operations in itertools.count():
        vfs = disk()
        write_log(vfs, f"/log/{stray('t', 0)}", OLD_ID, 0)
        write_log(vfs, "/log/t-0", NEW_ID, 0)
        state = recovered(vfs, OperatorChoices(preferred_topics=frozenset({OLD_ID})))
        vfs.crash_after(operations)
        try:
            start(vfs, state)
        except SimulatedCrash:
            vfs.process_crash()
        else:
            break
        start(vfs, state)
        assert in_use(vfs) == {"t-0": OLD_ID, "t.recovered.62626262-0": NEW_ID}
    assert operations > 1


def test_a_second_recovery_gives_the_name_to_the_other_topic() -> None:
    vfs = disk()
    write_log(vfs, "/log/t.recovered.61616161-0", OLD_ID, 0)
    write_log(vfs, "/log/t-0", NEW_ID, 0)
    start(vfs, recovered(vfs, OperatorChoices(preferred_topics=frozenset({OLD_ID}))))
    assert in_use(vfs) == {"t-0": OLD_ID, "t.recovered.62626262-0": NEW_ID}


def test_a_stray_log_stays_if_its_partition_does_not_wait_for_it() -> None:
    vfs, cluster = disk(), Cluster(1)
    write_log(vfs, f"/log/{stray('t', 0)}", cluster.topic("t", (1,)).topic_id, 0)
    start(vfs, cluster.state)
    assert in_use(vfs) == {}


def test_a_directory_goes_offline_if_a_log_cannot_return() -> None:
    vfs = disk()
    write_log(vfs, f"/log/{stray('t', 0)}", OLD_ID, 0)
    state = recovered(vfs)
    vfs.fail("rename", errno.EIO)
    assert start(vfs, state).offline
