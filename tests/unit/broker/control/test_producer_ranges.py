"""Two histories never share a producer id: real brokers' requests, and real decisions."""

from random import Random
from types import SimpleNamespace

import pytest

from broker.control import producer_ranges
from broker.control.client import BrokerIdentity, ControllerClient
from broker.control.metadata_cache import MetadataCache
from broker.control.producer_ranges import (
    estimate_producer_id_bound,
    random_range_start,
    range_start_after_restore,
)
from broker.control.settings import ControlSettings
from broker.coordinators.transactions.transaction_coordinator import ProducerIdBlock
from controller.metadata.state import ProducerIdsAllocated
from ottla.core.clock import SystemClock
from ottla.core.levels import Level
from storage.producers.state import MIRRORED_ID_MIN
from tests.support.controller.cluster_states import CLUSTER, Cluster
from tests.support.in_loop import in_loop

COUNTERS = {"new": 0, "upgraded": 7_000, "recovered": 2 * 10**12, "rolled back": 5 * 10**13}


def started_broker(cluster, seed):
    """A function that issues a producer id."""

    async def execute(command, *_, **__):
        kind = command.WhichOneof("kind")
        result = cluster.do(**{kind: getattr(command, kind)})
        assert not result.error_code
        return SimpleNamespace(result=result)

    cache = MetadataCache()
    cache.state = cluster.state
    identity = BrokerIdentity(CLUSTER, 1, bytes(16), (), "internal", 1, None, ())
    settings = ControlSettings(("controller",))
    client = ControllerClient(identity, cache, settings, SystemClock(), rng=Random(seed))
    client.commands, client.broker_epoch = SimpleNamespace(execute=execute), cluster.epoch(1)
    ids = ProducerIdBlock(client.needs_new_producer_id_range)
    return lambda: ids.take(client.allocate_producer_ids)


async def shared_ids(counter, level=Level.LATEST):
    """How many ids occur twice in five histories that part at this counter."""
    issued = []
    for history in range(5):
        cluster = Cluster(1, level=level)
        cluster.state.replay(ProducerIdsAllocated(counter))
        for start in range(2):
            take = started_broker(cluster, f"{history}/{start}")
            issued += [await take() for _ in range(1_001)]
    assert min(issued) >= counter
    return len(issued) - len(set(issued))


@pytest.mark.parametrize("level", [28, Level.LATEST])
@pytest.mark.parametrize("counter", COUNTERS.values(), ids=COUNTERS)
@in_loop
async def test_histories_that_part_share_no_producer_id(counter, level):
    assert await shared_ids(counter, level) == 0


@in_loop
async def test_a_planted_fixed_jump_is_found(monkeypatch):
    monkeypatch.setattr(producer_ranges, "random_range_start", lambda counter, _: counter + 10**9)
    assert await shared_ids(0) > 0


def test_restores_continue_apart_and_above_the_later_starts_of_the_old_cluster():
    counter, rng = 0, Random(1)
    for _ in range(15):
        counter = random_range_start(counter, rng)
    first, second = sorted(range_start_after_restore(0) for _ in range(2))
    assert counter < estimate_producer_id_bound(0) <= first < second


def test_daily_restarts_of_ten_brokers_for_thirty_years_stay_below_the_mirrored_ids():
    counter, rng = 0, Random(1)
    for _ in range(10 * 365 * 30):
        counter = random_range_start(counter, rng)
    assert counter < 0.8 * MIRRORED_ID_MIN
