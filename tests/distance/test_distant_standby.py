# ruff: noqa: T201 - the stage shows its figures
"""A cluster and its standby, with three nodes each, on two sites."""

import asyncio
import itertools
import os
import time

import confluent_kafka as ck
import pytest

from tests.distance.sites import FAR, NARROW, SiteCluster, Sites, without_failover
from tests.support.cluster.ledger import SteadyProducer, account, read_all
from tests.support.mirror.pair import Pair
from tests.support.waiting import wait_until

TOPICS, PARTITIONS, GROUPS = 100, 10, 500


@pytest.fixture
def pair(line, tmp_path):
    with (
        Sites(tmp_path, line, [11, 12, 13], [21, 22, 23]) as sites,
        SiteCluster(sites, tmp_path, tens=1) as source,
        SiteCluster(sites, tmp_path, tens=2) as target,
    ):
        yield Pair(source, target)


def promote(pair):
    """Return the seconds that it takes."""
    began = time.monotonic()
    pair.target.well("mirror", "promote", "main", "--bootstrap", pair.target.bootstrap)
    return time.monotonic() - began


@pytest.mark.parametrize("line", [FAR, NARROW], ids=["far", "narrow"])
def test_a_standby_copies_a_backlog_and_is_promoted_with_every_record(pair):
    source, target = pair.source, pair.target
    scans, orders = source.fresh_topic(partitions=3), source.fresh_topic(partitions=3)
    for index in range(3):
        source.observer.write(scans, [os.urandom(900_000)], index)
    with without_failover(source, orders), without_failover(target, target.fresh_topic()):
        with SteadyProducer(source.bootstrap, orders, per_second=50) as producer:
            pair.create("main", "--bootstrap", target.bootstrap)
            began = time.monotonic()
            pair.wait_copied(scans)
            print(f"\n2.7 MB are copied after {time.monotonic() - began:.1f} s")
        with source.admin() as admin:
            admin.set_offsets("archive", {(scans, 0): 1})
        print(f"promote takes {promote(pair):.1f} s")
    pair.assert_equal(scans)
    account(producer.ledger, asyncio.run(read_all(target.bootstrap, orders)))
    assert target.observer.committed("archive") == {(scans, 0): 1}


@pytest.mark.parametrize("line", [FAR], ids=["far"])
def test_many_groups_and_partitions_delay_neither_offsets_nor_the_promotion(pair):
    """An idle machine needs less than 3 s and 10 s. One round trip for each group takes 50 s."""
    source, target = pair.source, pair.target
    topics = [source.fresh_topic(partitions=PARTITIONS) for _ in range(TOPICS)]
    groups = {f"group-{number}": topics[number % TOPICS] for number in range(GROUPS)}
    producer = ck.Producer(source.client_config)
    for topic, index, _ in itertools.product(topics, range(PARTITIONS), range(3)):
        producer.produce(topic, b"x", partition=index)
    assert producer.flush(120) == 0

    def offsets(group, offset):
        return {(groups[group], index): offset for index in range(PARTITIONS)}

    with source.admin() as there, target.admin() as here:

        def lag_of(group, offset):
            began = time.monotonic()
            wait_until(
                lambda: here.committed_offsets(group) == offsets(group, offset), pause_seconds=0.1
            )
            return time.monotonic() - began

        for group in groups:
            there.set_offsets(group, offsets(group, 1))
        pair.create("main", "--bootstrap", target.bootstrap)
        pair.wait_copied(*topics)
        for group in groups:
            lag_of(group, 1)
        lags = []
        for number, group in enumerate(groups, 1):
            there.set_offsets(group, offsets(group, 2))
            if number % 100 == 0:
                lags.append(lag_of(group, 2))
        print(f"\noffsets lag by {min(lags):.1f} to {max(lags):.1f} s")
        for group in groups:
            there.set_offsets(group, offsets(group, 3))
        seconds = promote(pair)
        print(f"promote takes {seconds:.1f} s")
        assert all(here.committed_offsets(group) == offsets(group, 3) for group in groups)
    assert max(lags) < 12
    assert seconds < 40
