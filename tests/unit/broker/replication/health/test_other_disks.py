"""The advice for a low or full disk of a broker that has a second disk."""

import pytest

from broker.replication.health.full_disk import space_problems
from ottla.core.health.steps import Action, split_alternatives
from storage.config import LogConfig
from storage.manager.pending_moves import PendingMove
from storage.vfs import FileSystemCapacity, InodeCounts
from tests.support.broker.two_disks import TWO, Broker
from tests.support.controller.healing_cluster import HealingCluster
from tests.support.storage.disk import fill

RESERVE, DISK_BYTES = 8 << 20, (8 << 20) + 10_000_000
"""A disk is low below 1 MB of headroom."""


class TwoDisks:
    """The first disk has the logs `large` of 0.9 MB and `small` of 0.3 MB. The second is empty."""

    def __init__(self):
        self.cluster, self.logs = HealingCluster(1), Broker().manager
        self.first, self.second = self.logs.directories
        self.stored = {}
        for name, batches in (("large", 9), ("small", 3)):
            self.cluster.add(name, [1])
            self.logs.opener.prefer(name, 0, self.first)
            topic_id = self.cluster.partition(name).topic_id
            log = self.logs.open_log(name, 0, topic_id, LogConfig(segment_bytes=150_000))
            fill(log, batches, 100_000)
            log.note_high_watermark(log.log_end_offset)
            self.stored[name] = log
        for directory in self.logs.directories:
            directory.mount_point, directory.free_space.reserve = directory.path, RESERVE
            self.leave(directory, 10_000_000)

    def leave(self, directory, headroom_bytes, inodes=None):
        directory.free_space.note(RESERVE + headroom_bytes)
        directory.free_space.capacity = FileSystemCapacity(DISK_BYTES, inodes)

    def fill_first(self, lacking_bytes=200_000):
        self.leave(self.first, 0)
        self.first.free_space.free = (10 << 20) - lacking_bytes

    def request_move(self, name):
        log = self.stored[name]
        self.logs.moving.pending.put(PendingMove(name, log.topic_id, 0, self.first, self.second))

    def steps(self, directory=None):
        (problem,) = space_problems(self.logs, directory or self.first, self.cluster.state, 1)
        return problem.steps

    def moved_topics(self):
        return [step.command[7] for step in self.steps() if "disks" in step.command]


def test_a_full_disk_is_offered_a_move_before_a_deletion():
    disks = TwoDisks()
    disks.fill_first()
    _, (move,), (deletion,) = split_alternatives(disks.steps())
    words = f"ottla reassign disks 1 --to {TWO} --topic large --partition 0"
    assert (" ".join(move.command), move.loses_records) == (words, False)
    assert deletion.loses_records


@pytest.mark.parametrize(
    ("first", "second", "topics"),
    [
        (900_000, 9_000_000, ["large"]),
        (50_000, 9_000_000, ["large", "small"]),
        (900_000, 1_500_000, ["small"]),
        (900_000, 1_100_000, []),
    ],
)
def test_a_low_disk_is_offered_moves_that_leave_no_disk_low(first, second, topics):
    disks = TwoDisks()
    disks.leave(disks.first, first)
    disks.leave(disks.second, second)
    assert disks.moved_topics() == topics


def test_the_other_disk_may_become_low_to_relieve_a_full_one():
    disks = TwoDisks()
    disks.fill_first()
    disks.leave(disks.second, 800_000)
    assert disks.moved_topics() == ["small"]


@pytest.mark.parametrize("why", ["cordoned", "offline", "full", "same disk", "no inodes"])
def test_no_move_is_offered_to_a_directory_that_cannot_help(why):
    disks = TwoDisks()
    disks.fill_first()
    if why == "cordoned":
        disks.logs.cordon({TWO})
    elif why == "offline":
        disks.second.fail(OSError("broken"))
    elif why == "same disk":
        disks.second.mount_point = disks.first.mount_point
    else:
        disks.leave(disks.second, 0 if why == "full" else 9_000_000, InodeCounts(100, 3))
    assert disks.moved_topics() == []


def test_the_advice_is_to_wait_once_enough_is_moving():
    disks = TwoDisks()
    disks.fill_first(1_000_000)
    disks.request_move("large")
    assert disks.moved_topics() == ["small"]
    disks.request_move("small")
    assert (disks.steps()[0].action, disks.moved_topics()) == (Action.WAIT, [])


def test_a_disk_that_a_move_will_make_low_is_offered_its_cancellation():
    disks = TwoDisks()
    disks.leave(disks.second, 1_500_000)
    disks.request_move("large")
    assert " ".join(disks.steps(disks.second)[1].command[2:]) == f"disks 1 --cancel --to {TWO}"


@pytest.mark.parametrize(
    ("lacking_bytes", "leaving", "second", "remedy"),
    [
        (200_000, "small", 9_000_000, ["cancel wait"]),
        (1_000_000, "large", 9_000_000, ["cancel wait move", "cancel wait delete"]),
        (600_000, "small", 400_000, ["cancel wait delete"]),
    ],
)
def test_moves_in_both_directions_are_settled_before_a_deletion(
    lacking_bytes, leaving, second, remedy
):
    disks = TwoDisks()
    disks.cluster.add("arriving", [1])
    topic_id = disks.cluster.partition("arriving").topic_id
    disks.logs.opener.prefer("arriving", 0, disks.second)
    fill(disks.logs.open_log("arriving", 0, topic_id, LogConfig()), 20, 100_000)
    disks.logs.moving.pending.put(PendingMove("arriving", topic_id, 0, disks.second, disks.first))
    disks.request_move(leaving)
    disks.fill_first(lacking_bytes)
    disks.leave(disks.second, second)

    def kind(step):
        if step.loses_records:
            assert leaving not in step.command
            return "delete"
        return "cancel" if "--cancel" in step.command else "move" if step.command else "wait"

    _, *alternatives = split_alternatives(disks.steps())
    assert [" ".join(map(kind, steps)) for steps in alternatives] == remedy
