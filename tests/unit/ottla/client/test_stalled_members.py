"""Which reports of two brokers make a member count as stalled. Broker 1 is the coordinator."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from ottla.client.errors import ConnectionLostError
from ottla.client.inspection.group_progress import Progress
from ottla.client.inspection.stalled_members import SILENT_MS, stalled_members
from ottla.client.model import GroupDescription, GroupMember
from ottla.core.health.silence import PREFIX, ConsumerIdleTimes, ConsumerPartitionKey

MEMBER = GroupMember("m", None, "app", "/10.0.0.7", (("t", 0), ("t", 1)))
GROUP = GroupDescription("g", "Stable", "consumer", "range", 1, (MEMBER,))


class Brokers:
    """`fetched` has pairs of broker and partition, and `committed` partitions."""

    def __init__(self, fetched=(), committed=(), fetched_later=(), old=(), silent=()):
        self.brokers = {1: None, 2: None}
        self.fetched, self.committed, self.later = {*fetched}, committed, fetched_later
        self.old, self.silent = old, silent
        self.assignment_ms = None

    def pause(self, milliseconds):
        self.fetched.update(self.later)

    def connection(self, broker_id):
        if broker_id in self.silent:
            raise ConnectionLostError("silent")

        def entry(name):
            reading = ConsumerPartitionKey.named(name)
            assert (reading.client_id, reading.host) == ("app", "10.0.0.7")
            fetch_ms = SILENT_MS - ((broker_id, reading.partition) in self.fetched)
            commit_ms = SILENT_MS - (reading.partition in self.committed)
            of_coordinator = (commit_ms, self.assignment_ms) if broker_id == 1 else (None,)
            silence = ConsumerIdleTimes(fetch_ms, *of_coordinator)
            return SimpleNamespace(name=name, value=silence.encode())

        def request(key, asked, kind):
            names = () if broker_id in self.old else asked.resources[0].configuration_keys
            return SimpleNamespace(results=[SimpleNamespace(configs=[*map(entry, names)])])

        return SimpleNamespace(request=request)


def stalled(brokers, group=GROUP, lags=(5, 5)):
    rows = [Progress("t", index, 0, ("m",), lag) for index, lag in enumerate(lags)]
    found = stalled_members(brokers, [(group, rows)])
    return [index for one in found for _, index in one.partitions]


@pytest.mark.parametrize(("assignment_ms", "expected"), [(SILENT_MS - 1, []), (SILENT_MS, [0, 1])])
def test_the_time_before_a_member_had_its_partitions_does_not_count(assignment_ms, expected):
    brokers = Brokers()
    brokers.assignment_ms = assignment_ms
    assert stalled(brokers) == expected


def test_only_partitions_with_lag_are_stalled():
    assert stalled(Brokers()) == [0, 1]
    assert stalled(Brokers(), lags=(0, 5)) == [1]
    assert stalled(Brokers(), lags=(0, None)) == []


@pytest.mark.parametrize("broker_id", [1, 2])
def test_a_fetch_from_any_broker_clears_its_partition_alone(broker_id):
    assert stalled(Brokers(fetched=[(broker_id, 0)], committed=[0])) == [1]


def test_a_member_that_commits_without_fetching_works_through_its_buffer():
    assert stalled(Brokers(committed=[0])) == []


def test_a_member_that_has_just_received_its_partitions_gets_a_second_look():
    assert stalled(Brokers(fetched_later=[(2, 0), (2, 1)])) == []


@pytest.mark.parametrize("broker_id", [1, 2])
@pytest.mark.parametrize("kind", ["old", "silent"])
def test_nothing_is_concluded_without_the_report_of_every_broker(kind, broker_id):
    assert stalled(Brokers(**{kind: [broker_id]})) == []


@pytest.mark.parametrize(
    "change",
    [{"state": "Reconciling"}, {"type": "share"}, {"type": "streams"}, {"protocol": "stream"}],
)
def test_groups_that_rebalance_or_read_differently_are_left_out(change):
    assert stalled(Brokers(), replace(GROUP, **change)) == []


@pytest.mark.parametrize("text", ["", "{", "[" * 30_000, '["a", "b", "c"]', '["a", "b", 1, 1]'])
def test_a_malformed_name_is_an_unknown_one(text):
    assert ConsumerPartitionKey.named(PREFIX + text) is None
