"""One broker of the source is cut off from the others, and refuses nothing, as in Kafka."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from broker.mirror.copying.routing import SourceLeaderRouter
from broker.mirror.source import Source, SourceError, _SourceCluster
from broker.mirror.switches.standstill import sample_source
from controller.metadata.mirror_state import MirrorLink
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import UnconfirmedError
from ottla.core.errors import OttlaError
from tests.support.client.split_kafka import split_orders
from tests.support.in_loop import in_loop
from tests.support.mirror.virtual_clusters import with_two_sites

ORDERS = ("orders", 0)


@pytest.fixture
def kafka(monkeypatch):
    kafka = split_orders()
    kafka.stale[1].coordinator_id, kafka.stale[1].committed = 1, {ORDERS: 20}
    kafka.committed = {ORDERS: 30}
    kafka.link = MirrorLink("main", tuple(kafka.bootstrap.split(",")), "fake")

    async def call(source, function, *args, **kwargs):
        return source._run(lambda cluster: function(cluster, *args, **kwargs))

    monkeypatch.setattr(Source, "call", call)
    monkeypatch.setattr(Source, "_options", lambda source: kafka.options(5_000))
    monkeypatch.setattr(_SourceCluster, "_each", Cluster._each)  # the fake allows no threads
    return kafka


async def sample_of(kafka):
    return await sample_source(kafka.link, Source(kafka.link), Source(kafka.link), ["orders"])


class Copy:
    problem = ""
    partition = SimpleNamespace(topic="orders", index=0)

    def interrupt(self, problem=""):
        pass


def router_of(kafka) -> SourceLeaderRouter:
    router = SourceLeaderRouter(lambda: Source(kafka.link), kafka.clock)
    router.assign({Copy(): b""})
    return router


def leaders_of(router: SourceLeaderRouter) -> list[int]:
    return [broker_id for broker_id, fetcher in router._fetchers.items() if fetcher.routes]


@in_loop
async def test_a_promotion_samples_the_successors_of_a_leader_and_a_coordinator(kafka) -> None:
    found = await sample_of(kafka)
    assert found.end_offsets == {ORDERS: 30}
    assert found.groups.offsets == {"readers": {ORDERS: (30, "")}}


@pytest.mark.parametrize("fault", ["silent", "down"])
@in_loop
async def test_a_promotion_does_not_rest_on_one_broker(kafka, fault) -> None:
    getattr(kafka, fault).update({2, 3})
    with pytest.raises(SourceError, match="too few brokers confirm"):
        await sample_of(kafka)


@in_loop
async def test_a_link_copies_from_the_successor(kafka) -> None:
    router = router_of(kafka)
    await router._refresh()
    assert leaders_of(router) == [2]


@in_loop
async def test_a_lone_survivor_is_copied_but_confirms_no_lag(kafka) -> None:
    kafka.silent, router = {2, 3}, router_of(kafka)
    await router._refresh()
    assert "too few brokers confirm" in await router.confirm()
    assert leaders_of(router) == [1]
    kafka.silent = set()
    assert not await router.confirm()
    assert leaders_of(router) == [2]


@with_two_sites
def test_status_verify_and_promote_need_a_confirmation(east, west) -> None:
    def refuse(cluster, topics):
        raise UnconfirmedError("too few brokers confirm")

    east.admin.create_topic("t", 1)
    east.write("t", 3)
    west.follow(east)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(_SourceCluster, "confirm_once", refuse)
        status = west.admin.mirror_status("main")
        assert not status.has_caught_up(60_000)
        assert "too few brokers confirm" in status.topics[0].reason
        for command in (west.admin.verify_mirror, west.admin.promote_mirror):
            with pytest.raises(OttlaError, match="too few brokers confirm"):
                command("main")
    assert west.admin.mirror_status("main").has_caught_up(0)
    assert west.admin.promote_mirror("main").topics
