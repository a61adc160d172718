from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.http.metrics import replicas as module
from broker.http.metrics.activity import ValueChanges
from broker.http.metrics.families import OmittedSeriesCounts
from broker.http.metrics.replicas import replica_families, topic_families
from broker.replication.state.partition_machine import Role
from broker.replication.state.progress import FollowerProgress
from broker.replication.traffic import TopicTraffic
from tests.support.broker.metrics_page import values

NOW_MS = 10**12


def partition(
    index: int, role: Role, isr: tuple[int, ...] = (1, 2), behind: int = 0, written_ms: int = 0
) -> Any:
    followers = {2: FollowerProgress(log_end_offset=10 - behind)}
    return SimpleNamespace(
        topic="orders",
        index=index,
        isr=isr,
        replicas=(1, 2),
        adding_replicas=(),
        is_leader=role is Role.LEADER,
        high_watermark=9,
        log=SimpleNamespace(
            log_end_offset=10,
            log_start_offset=3,
            size_bytes=100,
            gaps=SimpleNamespace(ranges=()),
            segment_list=SimpleNamespace(active=SimpleNamespace(modified_ms=written_ms)),
        ),
        consumer_view=SimpleNamespace(start_offset=3),
        machine=SimpleNamespace(
            role=role, replicas=(1, 2), enough_replicas=len(isr) > 1, followers=followers
        ),
    )


def manager_of(partitions: tuple[Any, ...], traffic: Any = None) -> Any:
    throttles = [SimpleNamespace(bytes_taken=size) for size in (70, 80)]
    return SimpleNamespace(
        partitions=partitions,
        traffic=traffic,
        service=SimpleNamespace(throttle=throttles[0]),
        throttle_in=throttles[1],
    )


def page(
    partitions: list[Any],
    left_out: OmittedSeriesCounts | None = None,
    fenced_ids: tuple[int, ...] = (),
) -> dict[tuple[str, ...], float]:
    return values(
        replica_families(
            manager_of(tuple(partitions)), fenced_ids, left_out or OmittedSeriesCounts(), NOW_MS
        )
    )


def test_partitions_are_counted_by_what_is_wrong_with_them() -> None:
    found = page(
        [
            partition(0, Role.LEADER, behind=4),
            partition(1, Role.LEADER, isr=(1,), behind=7),
            partition(2, Role.FOLLOWER, isr=(2,)),
            partition(3, Role.OFFLINE),
        ]
    )
    assert found["ottla_partitions", "leader"] == 2
    assert found["ottla_partitions", "offline"] == 1
    assert found["ottla_partitions_under_replicated",] == 1
    assert found["ottla_partitions_under_min_isr",] == 1
    assert found["ottla_replication_throttled_bytes_total", "leader"] == 70
    assert found["ottla_replication_throttled_bytes_total", "follower"] == 80
    assert found["ottla_partition_replica_lag_records", "0", "orders"] == 4
    assert found["ottla_partition_replica_lag_records", "1", "orders"] == 7
    assert found["ottla_follower_lag_max_records", "2"] == 7
    assert ("ottla_partition_replica_lag_records", "2", "orders") not in found
    assert found["ottla_partition_log_end_offset", "2", "orders"] == 10
    assert found["ottla_partition_in_sync_replicas", "1", "orders"] == 1
    assert found["ottla_partition_replicas", "1", "orders"] == 2
    assert [found["ottla_partition_under_replicated", index, "orders"] for index in "01"] == [0, 1]
    assert ("ottla_partition_replicas", "2", "orders") not in found


def test_the_copy_of_a_move_is_neither_under_replication_nor_the_lag_of_a_follower() -> None:
    moving = partition(0, Role.LEADER, isr=(1,), behind=4)
    moving.adding_replicas = (2,)
    found = page([moving])
    assert found["ottla_partitions_under_replicated",] == 0
    assert found["ottla_follower_lag_max_records", "2"] == 0
    assert found["ottla_partition_replica_lag_records", "0", "orders"] == 4
    assert found["ottla_partition_replication_factor", "0", "orders"] == 1
    assert found["ottla_partitions_below_replication_factor",] == 0


def test_a_new_replica_that_is_in_sync_counts_towards_the_replication_factor() -> None:
    moving = partition(0, Role.LEADER, isr=(1, 3))
    moving.replicas, moving.adding_replicas = (1, 2, 3), (3,)
    found = page([moving])
    assert found["ottla_partitions_under_replicated",] == 1
    assert found["ottla_partitions_below_replication_factor",] == 0


def test_series_of_partitions_are_capped_and_the_rest_is_told(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "PARTITIONS_MAX", 3)
    left_out = OmittedSeriesCounts()
    found = page([partition(index, Role.LEADER) for index in range(5)], left_out)
    assert sum(key[0] == "ottla_partition_size_bytes" for key in found) == 3
    assert found["ottla_partitions", "leader"] == 5
    assert values(left_out.families())["ottla_metrics_left_out", "partitions"] == 2


def test_others_have_turns_while_many_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "ENTRIES_PER_PAUSE", 10)
    manager = manager_of(
        tuple(partition(index, Role.LEADER) for index in range(35)),
        {bytes([number]) * 16: TopicTraffic() for number in range(25)},
    )
    assert list(replica_families(manager, (), OmittedSeriesCounts(), NOW_MS)).count(None) == 3
    state = cast(Any, SimpleNamespace(topics={}))
    assert (
        list(
            topic_families(manager, lambda: state, OmittedSeriesCounts(), ValueChanges(), NOW_MS)
        ).count(None)
        == 3 + 2
    )


def test_series_of_topics_are_capped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "TOPICS_MAX", 2)
    left_out = OmittedSeriesCounts()
    ids = [bytes([number]) * 16 for number in range(4)]
    traffic = {topic_id: TopicTraffic() for topic_id in ids}
    traffic[ids[0]].bytes_in = 12
    topics = {topic_id: SimpleNamespace(name=f"t{topic_id[0]}") for topic_id in ids[:3]}
    traffic[ids[2]].bytes_in = 100
    manager = manager_of((), traffic)
    traffic[ids[3]].bytes_in = 1_000
    made = topic_families(
        manager, lambda: cast(Any, SimpleNamespace(topics=topics)), left_out, ValueChanges(), NOW_MS
    )
    found = values(made)
    assert found["ottla_topic_received_bytes_total", "t0"] == 12
    assert {topic for _, *labels in found for topic in labels} == {"t0", "t1"}
    assert found["ottla_broker_received_bytes_total",] == 1_112
    assert values(left_out.families())["ottla_metrics_left_out", "topics"] == 1  # one is deleted


def test_a_follower_does_not_lag_by_records_that_are_deleted() -> None:
    found = page([partition(0, Role.LEADER, behind=9)])  # it is at 1, the log begins at 3
    assert found["ottla_partition_replica_lag_records", "0", "orders"] == 7


def test_a_disconnected_follower_lags_from_its_last_known_offset() -> None:
    led = partition(0, Role.LEADER, behind=2)
    led.machine.followers[2].forget_position()
    led.machine.followers[2].subscribe(broker_epoch=1, leader_end=10, now_ms=0)
    led.machine.followers[2].forget_position()
    found = page([led])
    assert found["ottla_partition_replica_lag_records", "0", "orders"] == 2
    assert found["ottla_follower_lag_max_records", "2"] == 2


def test_the_lag_of_a_follower_that_catches_up_falls_as_it_copies() -> None:
    led = partition(0, Role.LEADER)
    led.machine.followers[2] = FollowerProgress()
    for end_offset in (4, 9):
        led.machine.followers[2].note_uncounted_end(end_offset)
        assert page([led])["ottla_follower_lag_max_records", "2"] == 10 - end_offset


def test_a_follower_that_stops_responding_is_not_slow() -> None:
    led = partition(0, Role.LEADER, behind=2)
    assert ("ottla_follower_lag_max_records", "2") not in page([led], fenced_ids=(2,))
    led.machine.followers[2].silent = True
    assert ("ottla_follower_lag_max_records", "2") not in page([led])


def test_a_follower_that_a_new_leader_has_never_heard_has_no_lag() -> None:
    led = partition(0, Role.LEADER)
    led.machine.followers[2] = FollowerProgress()
    found = page([led])
    assert found["ottla_partition_replica_lag_records", "0", "orders"] == 0
    assert ("ottla_follower_lag_max_records", "2") not in found


@pytest.mark.parametrize(("count_max", "active_kinds"), [(2, set()), (1, {"partitions"})])
def test_recently_written_partitions_come_first_at_the_cap(
    monkeypatch: pytest.MonkeyPatch, count_max: int, active_kinds: set[str]
) -> None:
    monkeypatch.setattr(module, "PARTITIONS_MAX", count_max)
    times_ms = (0, NOW_MS, NOW_MS - 60_000, NOW_MS)
    partitions = [partition(index, Role.LEADER, written_ms=ms) for index, ms in enumerate(times_ms)]
    partitions[1].log.log_end_offset = 0  # new and empty
    left_out = OmittedSeriesCounts()
    found = page(partitions, left_out)
    assert [key[1] for key in found if key[0] == "ottla_partition_size_bytes"] == ["3", "2"][
        :count_max
    ]
    assert left_out.active_kinds == active_kinds


def test_topics_that_are_written_or_read_come_first_at_the_cap(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "TOPICS_MAX", 2)
    names = ("idle", "also-idle", "read", "orders")
    traffic = {name: TopicTraffic() for name in names}
    state: Any = SimpleNamespace(topics={name: SimpleNamespace(name=name) for name in names})
    manager = manager_of((partition(0, Role.LEADER, written_ms=NOW_MS),), traffic)
    changes, left_out, found = ValueChanges(), OmittedSeriesCounts(), {}
    for bytes_out in (5, 6, 6):
        traffic["read"].bytes_out = bytes_out
        changes.begin_scrape()
        found = values(topic_families(manager, lambda: state, left_out, changes, NOW_MS))
    assert {key[1]: n for key, n in found.items() if key[0] == "ottla_topic_replicas"} == {
        "read": 0,
        "orders": 1,
    }
    assert left_out.active_kinds == set()


def test_a_gap_is_reported_and_is_no_lag_of_a_follower() -> None:
    leader = partition(0, Role.LEADER, behind=2)
    leader.log.log_end_offset, leader.log.gaps.ranges = 10**10, (range(10, 10**10),)
    found = page([leader])
    assert found["ottla_partition_replica_lag_records", "0", "orders"] == 2
    assert found["ottla_partition_gap_offsets", "0", "orders"] == 10**10 - 10
