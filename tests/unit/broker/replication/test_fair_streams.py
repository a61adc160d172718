"""A partition with little data does not wait behind megabytes of another."""

from __future__ import annotations

from broker.replication.leader.send_queue import LARGE_FRAME_LIMIT_DURATION_MS
from tests.support.broker.partitions import fill
from tests.unit.broker.replication.replicating_brokers import Brokers

LARGE = bytes(200_000)


def sizes_until_no_credit(brokers: Brokers) -> list[int]:
    """The sizes of the messages that the leader sends while no acknowledgement arrives."""
    at_leader = brokers.streams[2][1]
    return [sum(map(len, parts)) for parts in iter(at_leader.next_message, None)]


def after_a_round_trip(milliseconds: int) -> Brokers:
    brokers = Brokers((1, 2), credit_bytes=16 << 20, partition_credit_bytes=4 << 20)
    fill(brokers.all[1][1], b"small")
    brokers.streams[2][0].receive(b"".join(brokers.streams[2][1].next_message()))
    brokers.wait(milliseconds)
    return brokers


def test_a_small_frame_goes_first_and_finds_little_ahead_of_it() -> None:
    brokers = after_a_round_trip(0)
    fill(brokers.leader, *[LARGE] * 10)
    assert sum(sizes_until_no_credit(brokers)) < 500_000
    fill(brokers.all[1][1], b"small")
    (size,) = sizes_until_no_credit(brokers)
    assert size < 200


def test_large_frames_get_the_whole_credit_when_they_are_alone() -> None:
    brokers = after_a_round_trip(0)
    brokers.wait(LARGE_FRAME_LIMIT_DURATION_MS)
    fill(brokers.leader, *[LARGE] * 10)
    assert sum(sizes_until_no_credit(brokers)) > 2_000_000


def test_a_long_link_stays_full_beside_small_frames() -> None:
    brokers = after_a_round_trip(30)
    fill(brokers.leader, *[LARGE] * 10)
    assert sum(sizes_until_no_credit(brokers)) > 2_000_000
