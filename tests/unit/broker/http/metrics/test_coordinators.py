from __future__ import annotations

from collections import Counter
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.coordinators.groups.classic.states import GroupState
from broker.coordinators.groups.consumer.group import ConsumerGroupState
from broker.coordinators.groups.lag_cache import LagCache
from broker.coordinators.groups.offsets import OffsetStore
from broker.coordinators.groups.stored import CommittedOffset, OffsetRecord
from broker.http.metrics import coordinators as module
from broker.http.metrics.coordinators import group_families, runtime_families, transaction_families
from broker.http.metrics.families import OmittedSeriesCounts
from broker.replication.remote_ends import OffsetReport
from broker.replication.state.partition_machine import Role
from storage.process.measures import DurationHistogram
from tests.support.broker.metrics_page import values
from tests.support.coordinators.transaction_driver import TransactionDriver

TOPIC_ID, OTHER_ID = bytes([1] * 16), bytes([2] * 16)
NOW_MS = 10**12
CLOCK: Any = SimpleNamespace(timestamp_ms=lambda: NOW_MS, now_ms=lambda: 0)


class Remote:
    """Knows the logs that other brokers lead; those begin at `start`."""

    def __init__(self, ends: dict[tuple[str, int], int] | None = None, start: int = 0) -> None:
        self.ends = ends or {}
        self.start = start
        self.pages = 0

    def report(self, topic: str, index: int) -> OffsetReport | None:
        end = self.ends.get((topic, index))
        return None if end is None else OffsetReport(self.start, end)

    def on_scrape_finished(self) -> None:
        self.pages += 1


def groups(*machines: Any, counts: Counter[tuple[str, str]] | None = None) -> Any:
    """Every topic but `gone` has four partitions and the id `TOPIC_ID`."""
    return SimpleNamespace(
        runtime=SimpleNamespace(machines=lambda: machines, counts=counts or Counter()),
        topic_named=lambda name: (
            None
            if name == "gone"
            else SimpleNamespace(name=name, topic_id=TOPIC_ID, partitions=[None] * 4)
        ),
        topic_name=None,
    )


def machine(*committed: tuple[str, str, int, int], **more: Any) -> Any:
    """(group, topic, partition, offset)"""
    offsets = OffsetStore()
    for group, topic, index, offset in committed:
        offsets.replay(OffsetRecord(group, topic, index, CommittedOffset(offset, -1, "", 0)))
    fields = {"groups": {}, **more}
    return SimpleNamespace(offsets=offsets, **fields)


def replicas(
    ends: dict[tuple[str, int], int],
    offline: tuple[tuple[str, int], ...] = (),
    start: int = 0,
    isr: tuple[int, ...] = (1, 2),
) -> Any:
    """Those of broker 1, which leads none."""

    def maybe_partition(topic: str, index: int) -> Any:
        if (topic, index) not in ends:
            return None
        role = Role.OFFLINE if (topic, index) in offline else Role.FOLLOWER
        return SimpleNamespace(
            consumer_view=SimpleNamespace(start_offset=start, skipped_offsets=0, gaps=(), log=None),
            high_watermark=ends[topic, index],
            machine=SimpleNamespace(role=role, node_id=1),
            is_leader=False,
            isr=isr,
        )

    return SimpleNamespace(maybe_partition=maybe_partition)


def page(
    made: Any, here: Any, remote: Remote | None = None, left_out: OmittedSeriesCounts | None = None
) -> dict[tuple[str, ...], float]:
    return values(
        group_families(
            made,
            here,
            cast(Any, remote or Remote()),
            left_out or OmittedSeriesCounts(),
            CLOCK,
            LagCache(),
        )
    )


def test_the_lag_is_complete_though_other_brokers_have_the_partitions() -> None:
    remote = Remote({("orders", 1): 50, ("orders", 2): 7, ("orders", 3): 0})
    made = groups(
        machine(("g", "orders", 0, 10), ("g", "orders", 1, 20), ("g", "orders", 2, 7)),
        machine(("h", "orders", 3, 0), ("h", "orders", 0, 99)),
    )
    found = page(made, replicas({("orders", 0): 12}), remote)
    assert found["ottla_group_lag_records", "g", "orders"] == 2 + 30 + 0
    assert found["ottla_group_lag_unknown_partitions", "g", "orders"] == 0
    # The commit is beyond the follower's end, and two partitions have no commit.
    assert found["ottla_group_lag_records", "h", "orders"] == 0 + 50 + 7
    assert found["ottla_group_offsets",] == 5
    assert remote.pages == 1


def test_a_replica_on_a_failed_disk_does_not_know_the_end() -> None:
    here = replicas({("orders", 0): 12}, offline=(("orders", 0),))
    found = page(groups(machine(("g", "orders", 0, 10))), here, Remote({("orders", 0): 40}))
    assert found["ottla_group_lag_records", "g", "orders"] == 30


def test_what_the_log_has_no_longer_is_no_lag() -> None:
    made = groups(machine(("g", "t", 0, 3), ("g", "t", 1, 95), ("h", "t", 2, 3), ("h", "t", 3, 95)))
    found = page(
        made,
        replicas({("t", 0): 100, ("t", 1): 100}, start=90),
        Remote({("t", 2): 100, ("t", 3): 100}, start=90),
    )
    assert found["ottla_group_lag_records", "g", "t"] == 10 + 5 + 2 * 10
    assert found["ottla_group_lag_records", "h", "t"] == 10 + 5 + 2 * 10


def test_a_replica_that_catches_up_does_not_know_the_end() -> None:
    here = replicas({("orders", 0): 12}, isr=(2, 3))
    made = groups(machine(("g", "orders", 0, 10)))
    found = page(made, here, Remote({("orders", 0): 40}))
    assert found["ottla_group_lag_records", "g", "orders"] == 30
    found = page(made, here, Remote())
    assert found["ottla_group_lag_unknown_partitions", "g", "orders"] == 4


def test_offsets_of_a_deleted_topic_are_no_lag_of_its_successor() -> None:
    made = machine(("g", "t", 0, 3), ("g", "t", 9, 3), ("g", "gone", 0, 3))
    for index, topic_id in ((1, OTHER_ID), (2, TOPIC_ID)):
        committed = CommittedOffset(3, -1, "", 0, topic_id=topic_id)
        made.offsets.replay(OffsetRecord("g", "t", index, committed))
    found = page(groups(made), replicas({("t", index): 10 for index in range(4)}))
    assert found["ottla_group_lag_records", "g", "t"] == 7 + 10 + 7 + 10
    assert found["ottla_group_lag_unknown_partitions", "g", "t"] == 0
    assert ("ottla_group_lag_records", "g", "gone") not in found


def test_a_partition_of_a_member_counts_from_its_start_until_the_first_commit() -> None:
    group = SimpleNamespace(
        kind="classic",
        state=GroupState.STABLE,
        members={"m": None},
        partitions_of=lambda *_: [("t", 0), ("t", 1), ("t", 9), ("gone", 0)],
    )
    made = groups(machine(("g", "t", 0, 8), groups={"g": group, "new": group}))
    found = page(made, replicas({("t", index): 10 for index in range(4)}, start=3))
    assert found["ottla_group_lag_records", "g", "t"] == 2 + 3 * 7
    assert found["ottla_group_lag_records", "new", "t"] == 7 + 7
    assert offset_lags(found, "g") == (2, {0: 2, 1: -1, 2: -1, 3: -1})
    assert offset_lags(found, "new") == (None, {})


def offset_lags(found: dict[tuple[str, ...], float], group: str) -> tuple[Any, dict[int, float]]:
    """Return a group's lag in offsets in the topic `t`: the sum, and that of each partition."""
    name = "ottla_group_partition_lag_offsets"
    partitions = {int(key[2]): lag for key, lag in found.items() if key[:2] == (name, group)}
    return found.get(("ottla_group_lag_offsets", group, "t")), partitions


def test_the_lag_in_offsets_counts_deleted_records_and_omits_an_unknown_end() -> None:
    made = groups(machine(("g", "t", 0, 3), ("g", "t", 1, 101), ("g", "t", 2, 5)))
    found = page(made, replicas({("t", 0): 100}, start=90), Remote({("t", 1): 100}))
    assert offset_lags(found, "g") == (97, {0: 97, 1: 0, 3: -1})


def test_a_topic_beyond_the_cap_on_partitions_keeps_its_sum(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(module, "GROUP_PARTITIONS_MAX", 7)
    left_out = OmittedSeriesCounts()
    made = groups(machine(("h", "t", 0, 2), ("g", "t", 0, 1)))
    found = page(made, replicas({("t", 0): 10}), None, left_out)
    assert offset_lags(found, "g") == (9, {0: 9, 1: -1, 2: -1, 3: -1})
    assert offset_lags(found, "h") == (8, {})
    assert values(left_out.families())["ottla_metrics_left_out", "group_partitions"] == 4


def test_series_of_groups_are_capped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "GROUP_TOPICS_MAX", 2)
    left_out = OmittedSeriesCounts()
    made = groups(machine(*[("g", f"t{number}", 0, 0) for number in range(5)]))
    found = page(made, replicas({(f"t{number}", 0): 3 for number in range(5)}), None, left_out)
    assert sum(key[0] == "ottla_group_lag_records" for key in found) == 2
    assert values(left_out.families())["ottla_metrics_left_out", "group_topics"] == 3


def used_and_abandoned_groups() -> Any:
    """Two coordinators. The groups that committed once, `ci-…`, are the oldest and the newest."""
    running = SimpleNamespace(
        kind="classic",
        state=GroupState.STABLE,
        members={"m": None},
        partitions_of=lambda *_: [("t", 0)],
    )
    first, second = machine(), machine(groups={"running": running})
    for made, group, topic, ages_ms in (
        (first, "ci-old", "t", [4 * 10**6]),
        (second, "running", "unsubscribed", [3 * 10**6]),
        (second, "crashed", "t", [2 * 10**6, 10**6]),
        (first, "assigned", "t", [9_000, 4_000]),
        (second, "ci-new", "t", [0]),
    ):
        for age_ms in ages_ms:
            committed = CommittedOffset(1, -1, "", NOW_MS - age_ms)
            made.offsets.replay(OffsetRecord(group, topic, 0, committed))
    return groups(first, second)


@pytest.mark.parametrize("count_max", range(1, 7))
def test_groups_in_use_come_first_at_the_cap(
    monkeypatch: pytest.MonkeyPatch, count_max: int
) -> None:
    monkeypatch.setattr(module, "GROUP_TOPICS_MAX", count_max)
    left_out = OmittedSeriesCounts()
    found = page(used_and_abandoned_groups(), replicas({}), None, left_out)
    order = [
        ("running", "t"),
        ("assigned", "t"),
        ("running", "unsubscribed"),
        ("crashed", "t"),
        ("ci-new", "t"),
        ("ci-old", "t"),
    ]
    assert [key[1:] for key in found if key[0] == "ottla_group_lag_records"] == order[:count_max]
    assert values(left_out.families())["ottla_metrics_left_out", "group_topics"] == 6 - count_max
    assert left_out.active_kinds == ({"group_topics"} if count_max < 2 else set())


def test_a_deleted_group_leaves_no_commit_time_behind() -> None:
    store = machine(("g", "t", 0, 1), ("g", "t", 0, 2), ("h", "t", 0, 1)).offsets
    for group in "gh":
        store.replay(OffsetRecord(group, "t", 0, None))
    assert (store.first_commits_ms, store.repeated_commits_ms, store.pair_count) == ({}, {}, 0)


def test_groups_are_counted_by_protocol_and_state() -> None:
    made_groups = {
        name: SimpleNamespace(
            kind=kind,
            state=state,
            members=dict.fromkeys(range(members)),
            partitions_of=lambda *_: (),
        )
        for name, kind, state, members in (
            ("a", "classic", GroupState.STABLE, 3),
            ("b", "classic", GroupState.STABLE, 1),
            ("c", "classic", GroupState.EMPTY, 0),
            ("d", "consumer", ConsumerGroupState.RECONCILING, 5),
        )
    }
    counts = Counter(
        {
            ("rebalances", "member_left"): 4,
            ("offset_commits", "plain"): 6,
            ("offset_commits", "transactional"): 8,
        }
    )
    made = groups(machine(groups=made_groups), counts=counts)
    found = page(made, replicas({}))
    assert found["ottla_groups", "Stable", "classic"] == 2
    assert found["ottla_groups", "Empty", "classic"] == 1
    assert found["ottla_groups", "Reconciling", "consumer"] == 1
    assert found["ottla_groups", "Stable", "consumer"] == 0
    assert found["ottla_group_members",] == 9
    assert found["ottla_group_rebalances_total", "member_left"] == 4
    assert found["ottla_group_rebalances_total", "member_joined"] == 0
    assert found["ottla_group_offset_commits_total", "plain"] == 6
    assert found["ottla_group_offset_commits_total", "transactional"] == 8


def test_others_have_turns_while_many_groups_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "ENTRIES_PER_PAUSE", 10)
    committed = [(f"g{number}", "orders", 0, 0) for number in range(40)]
    made = groups(machine(*committed))
    families = list(
        group_families(
            made,
            replicas({("orders", 0): 3}),
            cast(Any, Remote()),
            OmittedSeriesCounts(),
            CLOCK,
            LagCache(),
        )
    )
    assert families.count(None) == 3 + 40 + 16  # for the lists, the groups and the series


def test_runtimes_tell_what_they_load() -> None:
    loads = DurationHistogram()
    loads.note(2_000_000_000)
    runtime = SimpleNamespace(
        topic="__consumer_offsets",
        machines=lambda: [1, 2],
        indexes=(4, 5, 6),
        loads=loads,
        loaded_records=7,
        load_failures=8,
    )
    found = values(runtime_families([cast(Any, runtime)]))
    assert found["ottla_coordinator_partitions", "active", "__consumer_offsets"] == 2
    assert found["ottla_coordinator_partitions", "loading", "__consumer_offsets"] == 1
    assert found["ottla_coordinator_load_duration_seconds_sum", "__consumer_offsets"] == 2
    assert found["ottla_coordinator_loaded_records_total", "__consumer_offsets"] == 7
    assert found["ottla_coordinator_load_failures_total", "__consumer_offsets"] == 8


def test_transactions_are_counted_by_state_and_the_oldest_open_one_is_told() -> None:
    driver = TransactionDriver()
    identities = {}
    for number in range(4):
        name = f"tx-{number}"
        identities[name] = driver.init(fresh=number, name=name)
    driver.add(identities["tx-1"], ("t", 0), name="tx-1")
    driver.clock.advance(3_000)
    driver.add(identities["tx-2"], ("t", 0), name="tx-2")
    driver.add(identities["tx-3"], ("t", 0), name="tx-3")
    driver.end(identities["tx-3"], commit=True, name="tx-3")
    driver.clock.advance(2_000)
    transactions = SimpleNamespace(
        runtime=SimpleNamespace(
            machines=lambda: [driver.machine], counts=Counter({("timed_out", ""): 9})
        )
    )
    found = values(transaction_families(cast(Any, transactions), driver.clock))
    assert found["ottla_transactions", "Empty"] == 1
    assert found["ottla_transactions", "Ongoing"] == 2
    assert found["ottla_transactions", "PrepareCommit"] == 1
    assert found["ottla_transactions_oldest_open_seconds",] == 5
    assert found["ottla_transactions_marker_backlog",] == 1
    assert found["ottla_transactions_timed_out_total",] == 9
