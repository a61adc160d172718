"""The lag in `ottla group describe` and `ottla group list`, and its causes."""

import pytest

from ottla.client.consuming.groups import encode_assignment
from ottla.client.inspection.group_progress import Progress, total_lag
from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.record.build import build_batch
from ottla.record.control import end_transaction_batch


@pytest.fixture(autouse=True)
def readers(ottla):
    """One member has both partitions of an empty topic."""
    ottla.kafka.create("t", 2)
    ottla.kafka.members = {"m": b""}
    ottla.kafka.assignments = {"m": encode_assignment([("t", 0), ("t", 1)])}


def write(ottla, count, index=0, producer_id=None, size=1):
    first = ottla.kafka.topics["t"][index].end_offset
    records = [(None, bytes(size), (), 1_000 * (first + n)) for n in range(count)]
    ids = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0}
    batch = build_batch(records, **ids, transactional=True) if producer_id else build_batch(records)
    ottla.kafka.append("t", index, batch)


def end(ottla, producer_id, *, is_commit):
    batch = end_transaction_batch(producer_id, 0, 0, is_commit=is_commit, timestamp_ms=5)
    ottla.kafka.append("t", 0, batch)


def first_row(ottla, committed):
    """It has the same lag in the list, and in the plan of a reset."""
    ottla.kafka.committed = {("t", 0): committed}
    row = ottla("group", "describe", "readers", "--json").json["offsets"][0]
    assert ottla("group", "list", "--json").json[0]["lag"] == row["lag"]
    plan = ottla("group", "reset-offsets", "readers", "--all-topics", "--to-latest", "--json")
    assert plan.json["offsets"][0]["lag_before"] == row["lag"]
    return row["lag"], row["oldest_offset"], row["oldest_timestamp"], row["cause"]


def test_markers_and_aborted_records_are_no_lag(ottla):
    write(ottla, 3, producer_id=7)
    end(ottla, 7, is_commit=True)
    assert first_row(ottla, 1) == (2, 1, 1_000, None)
    assert first_row(ottla, 3) == (0, None, None, None)
    write(ottla, 2, producer_id=7, size=40_000)
    assert first_row(ottla, 3) == (2, 4, 4_000, "open transaction")
    end(ottla, 7, is_commit=False)
    assert first_row(ottla, 3) == (0, None, None, None)
    write(ottla, 1)
    assert first_row(ottla, 3) == (1, 7, 7_000, None)


def test_a_large_backlog_is_not_read(ottla):
    for _ in range(20):
        write(ottla, 100, size=100)
    ottla.kafka.committed = {("t", 0): 150}
    assert ottla("group", "list", "--json").json[0]["lag"] == 1_850
    assert not ottla.kafka.requests(ApiKey.FETCH)
    done = ottla("group", "describe", "readers")
    assert "ottla consume t --partition 0 --offset 150 -n 1" in done.errors
    assert len(ottla.kafka.requests(ApiKey.FETCH)) == 1


def test_a_user_who_may_not_read_the_topic_sees_the_offsets(ottla):
    write(ottla, 3)
    ottla.kafka.errors[ApiKey.FETCH].append(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    assert first_row(ottla, 1) == (2, None, None, None)


def test_without_a_commit_only_the_records_that_exist_count(ottla):
    write(ottla, 10)
    ottla.kafka.topics["t"][0].start_offset = 6
    shown = ottla("group", "describe", "readers", "--json").json
    assert [(r["lag"], r["cause"]) for r in shown["offsets"]] == [(4, "no commit"), (0, None)]
    assert shown["lag"] == ottla("group", "list", "--json").json[0]["lag"] == 4


def test_a_partition_without_a_leader_hides_no_other(ottla):
    write(ottla, 4)
    write(ottla, 5, index=1)
    ottla.kafka.down.add(2)
    done = ottla("group", "describe", "readers")
    assert done.lines[0].endswith("total lag at least 4.")
    assert "No leader: " in done.errors
    assert any(line.strip().endswith("at least 4") for line in ottla("group", "list").lines)
    ottla.kafka.down.add(1)
    assert ottla("group", "describe", "readers").lines[0].endswith("total lag unknown.")


def test_the_list_shows_the_groups_of_a_topic(ottla):
    write(ottla, 4)
    ottla.kafka.create("unread")
    assert [one["lag"] for one in ottla("group", "list", "--topic", "t", "--json").json] == [4]
    assert ottla("group", "list", "--topic", "unread", "--json").json == []
    assert "'missing'" in ottla("group", "list", "--topic", "missing").errors
    assert "Lag" not in ottla("group", "list", "--no-lag").lines[0]


def test_a_stopped_group_lags_in_a_partition_without_a_commit(ottla):
    ottla.kafka.members, ottla.kafka.assignments = {}, {}
    write(ottla, 1)
    write(ottla, 50, index=1)
    ottla.kafka.committed = {("t", 0): 1}
    described = ottla("group", "describe", "readers", "--json").json
    assert [(row["committed"], row["lag"]) for row in described["offsets"]] == [(1, 0), (None, 50)]
    assert ottla("group", "list", "--json").json[0]["lag"] == described["lag"] == 50


def test_the_total_is_partial_if_a_share_group_has_no_start_offset_where_records_are():
    known = Progress("t", 0, 5, lag=0, log_start=0, log_end=5)
    assert total_lag([known, Progress("t", 1, None, log_start=0, log_end=50)]) == (0, True)
    assert total_lag([known, Progress("t", 1, None, log_start=7, log_end=7)]) == (0, False)
