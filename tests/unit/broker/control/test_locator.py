from __future__ import annotations

import asyncio
import random

import pytest

from broker.control import locator as module
from broker.control.locator import ControllerLocator, make_channel_opener
from broker.control.settings import ControlSettings
from controller.generated import control_pb2 as pb
from ottla.core.errors import ConfigError
from storage.process.tasks import unwrap_single_error
from tests.support.broker.fake_controller import CLUSTER, FakeController
from tests.support.waiting import async_wait_until


def locator(*named: str, **controllers: FakeController) -> ControllerLocator:
    """`named` by the settings; without any, all are."""
    return ControllerLocator(
        CLUSTER,
        ControlSettings(named or tuple(controllers), retry_ms_min=1, retry_ms_max=2),
        lambda address: controllers[address],  # type: ignore[arg-type, return-value]
        random.Random(1),
    )


def test_the_one_that_is_active_is_found() -> None:
    async def test() -> None:
        where = locator(
            a=FakeController(1, up=False), b=FakeController(2, active=False), c=FakeController(3)
        )
        found = await where.find(0)
        assert (found.node_id, found.address, found.controller_epoch) == (3, "c", 1)
        assert not found.lost.is_set()

    asyncio.run(test())


def test_one_that_was_overtaken_is_not_taken() -> None:
    async def test() -> None:
        old, new = FakeController(1, epoch=4), FakeController(2, active=False, epoch=5)
        finding = asyncio.ensure_future(locator(a=old, b=new).find(5))
        await async_wait_until(lambda: old.asked >= 2)
        assert not finding.done()
        new.active = True
        assert (await finding).node_id == 2

    asyncio.run(test())


def test_a_restarted_broker_prefers_a_recovered_quorum_to_lost_voters_that_returned() -> None:
    async def test() -> None:
        where = locator(
            a=FakeController(1, epoch=4),
            b=FakeController(2, up=False),
            c=FakeController(3, epoch=1_000_004),
            d=FakeController(4, epoch=2_000_000, cluster_id="other"),
        )
        assert (await where.find(4)).node_id == 3

    asyncio.run(test())


def test_brokers_choose_the_same_of_two_quorums_that_were_recovered() -> None:
    async def test() -> None:
        for first, second in ((1, 2), (2, 1)):
            where = locator(a=FakeController(first, epoch=9), b=FakeController(second, epoch=9))
            assert (await where.find(4)).node_id == 1

    asyncio.run(test())


def test_another_cluster_is_named() -> None:
    async def test() -> None:
        with unwrap_single_error():
            await locator(a=FakeController(cluster_id="other")).find(0)

    with pytest.raises(ConfigError, match="belongs to cluster other"):
        asyncio.run(test())


def test_a_controller_of_another_cluster_is_reported_and_ignored() -> None:
    async def test() -> None:
        own = FakeController(2, active=False)
        where = locator(a=FakeController(1, cluster_id="other"), b=own)
        finding = asyncio.ensure_future(where.find(0))
        await async_wait_until(lambda: own.asked >= 2)
        own.active = True
        assert (await finding).node_id == 2
        (problem,) = where.problems()
        assert "the controller at a belongs to cluster other" in problem.cause

    asyncio.run(test())


def test_a_broker_that_has_met_its_cluster_outlasts_strangers_at_every_address() -> None:
    async def test() -> None:
        only = FakeController(1)
        where = locator(a=only)
        await where.find(0)
        only.cluster_id = "other"
        finding = asyncio.ensure_future(where.find(0))
        await async_wait_until(lambda: [*where.problems()])
        only.cluster_id = CLUSTER
        assert (await finding).node_id == 1
        assert not [*where.problems()]

    asyncio.run(test())


@pytest.mark.parametrize(("active", "kind"), [(True, "unknown_quorum"), (False, "no_quorum")])
def test_a_long_search_is_a_problem_with_its_cause(
    active: bool, kind: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(module, "SEARCH_WARNING_SECONDS", 0)

    async def test() -> None:
        old = FakeController(1, epoch=1, active=active)
        where = locator(a=old)
        finding = asyncio.ensure_future(where.find(5))
        await async_wait_until(lambda: old.asked >= 2)
        assert [problem.kind.value for problem in where.problems()] == [kind]
        finding.cancel()

    asyncio.run(test())


def test_channels_are_kept_until_the_end() -> None:
    async def test() -> None:
        controller = FakeController()
        where = locator(a=controller)
        first, second = await where.find(0), await where.find(0)
        assert first.lost is not second.lost
        assert not controller.closed
        await where.close()
        assert controller.closed

    asyncio.run(test())


def test_a_controller_that_never_answers_holds_up_nobody() -> None:
    class Hung(FakeController):
        async def _locate(self, request: pb.LocateRequest, timeout: float) -> pb.LocateResponse:
            await asyncio.Event().wait()
            raise AssertionError

    async def test() -> None:
        elected_late = FakeController(2, active=False)
        finding = asyncio.ensure_future(locator(a=Hung(1), b=elected_late).find(0))
        await async_wait_until(lambda: elected_late.asked >= 3)
        elected_late.active = True
        assert (await finding).node_id == 2

    asyncio.run(test())


def test_where_nobody_answers_the_next_try_has_a_new_channel(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The name may lead elsewhere by now, which an old channel would find out late."""
    monkeypatch.setattr(module, "CHANNEL_AGE_SECONDS_MIN", 0)

    async def test() -> None:
        gone, returned = FakeController(1, up=False), FakeController(1)
        opened = iter([gone, gone, returned])
        where = ControllerLocator(
            CLUSTER,
            ControlSettings(("name",), retry_ms_min=1, retry_ms_max=2),
            lambda _: next(opened),  # type: ignore[arg-type, return-value]
            random.Random(1),
        )
        assert (await where.find(0)).node_id == 1
        assert gone.asked == 2
        assert not returned.closed
        await where.close()
        assert gone.closed
        assert returned.closed

    asyncio.run(test())


def test_real_channels_are_made_on_demand() -> None:
    async def test() -> None:
        import grpc

        for credentials in (None, grpc.ssl_channel_credentials()):
            channel = make_channel_opener(credentials)("127.0.0.1:1")
            assert channel.get_state(try_to_connect=False) is grpc.ChannelConnectivity.IDLE
            await channel.close()

    asyncio.run(test())


def test_voters_that_were_added_are_asked_too() -> None:
    async def test() -> None:
        old, new = FakeController(1, active=False), FakeController(4)
        old.controllers = ["new"]
        assert (await locator("old", old=old, new=new).find(0)).node_id == 4

    asyncio.run(test())


def test_a_removed_controller_does_not_hide_the_voters_of_the_last_session() -> None:
    async def test() -> None:
        old, new = FakeController(1, active=False), FakeController(4, active=False)
        old.controllers = ["old"]
        where = locator("old", old=old, new=new)
        where.on_session_voters(["new"])
        finding = asyncio.ensure_future(where.find(0))
        await async_wait_until(lambda: new.asked >= 3)
        new.active = True
        assert (await finding).node_id == 4

    asyncio.run(test())


def test_a_successor_is_another_controller_with_a_higher_epoch() -> None:
    async def test() -> None:
        old, new = FakeController(1, epoch=4), FakeController(2, epoch=3)
        where = locator(a=old, b=new)
        search = asyncio.ensure_future(where.has_successor(await where.find(4)))
        await async_wait_until(lambda: new.asked >= 4)
        assert not search.done()
        new.epoch = 5
        assert await search
        assert old.asked == 1
        alone = locator(a=old)
        assert not await alone.has_successor(await alone.find(0))

    asyncio.run(test())
