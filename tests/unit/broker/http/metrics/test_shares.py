from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from broker.http.metrics import shares
from broker.http.metrics.activity import ValueChanges
from broker.http.metrics.families import OmittedSeriesCounts
from broker.replication.remote_ends import OffsetReport
from broker.shares.delivery.machine import RecordCounts
from broker.shares.lag import share_positions
from broker.shares.state.interfaces import DeliveryState, SharePartitionKey, ShareState, StateBatch
from tests.support.broker.metrics_page import values

JOBS, DELETED = bytes([1] * 16), bytes([2] * 16)
BOUNDS = {0: OffsetReport(0, 10), 1: OffsetReport(6, 10), 2: OffsetReport(0, 10)}


def lags(
    states: dict[SharePartitionKey, ShareState], changes: ValueChanges | None = None
) -> dict[tuple[str, ...], float]:
    machines: Any = [SimpleNamespace(states={key: state}) for key, state in states.items()]
    cluster: Any = SimpleNamespace(topics={JOBS: SimpleNamespace(name="jobs")})
    left_out = OmittedSeriesCounts()
    families = shares.share_lag_families(
        share_positions(machines, (), cluster),
        lambda _, i: BOUNDS.get(i),
        left_out,
        fetching_group_ids={"fetching"},
        changes=changes or ValueChanges(),
        timestamp_ms=0,
    )
    return values(families) | values(left_out.families())


def test_finished_and_deleted_records_are_no_lag() -> None:
    batches = (
        StateBatch(2, 3, DeliveryState.AVAILABLE, 1),
        StateBatch(4, 6, DeliveryState.ACKNOWLEDGED, 1),
    )
    found = lags(
        {
            SharePartitionKey("g", JOBS, 0): ShareState(0, 2, batches),
            SharePartitionKey("g", JOBS, 1): ShareState(0, 2, batches),
            SharePartitionKey("g", JOBS, 2): ShareState(0, None),
            SharePartitionKey("g", JOBS, 3): ShareState(0, 0),
            SharePartitionKey("g", DELETED, 0): ShareState(0, 0),
        }
    )
    assert {key: value for key, value in found.items() if "g" in key} == {
        ("ottla_share_lag_records", "g", "jobs"): 5 + 3,
        ("ottla_share_lag_unknown_partitions", "g", "jobs"): 2,
    }


def test_the_cap_never_cuts_the_lag_of_a_shown_group(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shares, "GROUP_TOPICS_MAX", 1)
    found = lags(
        {SharePartitionKey(g, JOBS, index): ShareState(0, 0) for index in (0, 2) for g in "abc"}
    )
    assert found["ottla_share_lag_records", "a", "jobs"] == 20
    assert ("ottla_share_lag_records", "b", "jobs") not in found
    assert found["ottla_metrics_left_out", "share_lags"] == 2


def test_groups_that_fetch_come_first_at_the_cap(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shares, "GROUP_TOPICS_MAX", 2)
    replica = SimpleNamespace(topic="jobs")
    busy = SimpleNamespace(replica=replica, machine=SimpleNamespace(locked_records=lambda: 4))
    loaded: Any = SimpleNamespace(
        by_group={"c": {0: busy, 1: busy, 2: SimpleNamespace(replica=replica, machine=None)}},
        counts={(group, "jobs"): RecordCounts(lock_timeouts=3, past_limit=1) for group in "abc"},
    )
    left_out = OmittedSeriesCounts()
    found = values(shares.delivery_families(loaded, left_out))
    in_flight = {key[1]: n for key, n in found.items() if key[0] == "ottla_share_in_flight_records"}
    assert in_flight == {"c": 8, "a": 0}
    assert found["ottla_share_lock_timeout_records_total", "a", "jobs"] == 3
    assert found["ottla_share_delivery_limit_records_total", "c", "jobs"] == 1
    assert values(left_out.families())["ottla_metrics_left_out", "share_deliveries"] == 1


def test_the_lags_of_groups_that_work_come_first_at_the_cap(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(shares, "GROUP_TOPICS_MAX", 3)
    changes, found = ValueChanges(), {}
    for offset in (1, 2):
        states = {
            "unused": ShareState(0, 0),
            "stopped": ShareState(0, 0, leader_epoch=0),
            "fetching": ShareState(0, 0, leader_epoch=0),
            "elsewhere": ShareState(0, offset, leader_epoch=0),
        }
        changes.begin_scrape()
        found = lags({SharePartitionKey(g, JOBS, 0): state for g, state in states.items()}, changes)
    shown = [key[1] for key in found if key[0] == "ottla_share_lag_records"]
    assert shown == ["fetching", "elsewhere", "stopped"]
