from __future__ import annotations

import pytest

from broker.shares.delivery import sessions
from broker.shares.delivery.acknowledgements import (
    AcknowledgeType,
)
from ottla.protocol.messages.share_fetch_request import (
    ForgottenTopic,
)
from tests.support.in_loop import in_loop, turns
from tests.support.shares.share_broker import ShareBroker, Worker, acquired, errors

GAP, ACCEPT, RELEASE, REJECT, RENEW = AcknowledgeType


@pytest.mark.parametrize("end", ["fetch", "acknowledge", "connection"])
@in_loop
async def test_the_end_of_a_session_releases_its_records_to_others(end: str):
    broker = ShareBroker()
    broker.produce(3)
    worker = Worker(broker)
    await worker.take()
    own = await worker.fetch()
    other = await Worker(broker, "b").fetch()
    if end == "connection":
        worker.session.close()
        await turns()
    else:
        assert not errors(await getattr(worker, end)((0, 0, ACCEPT), share_session_epoch=-1))
    assert (acquired(own), acquired(other)) == ([], [(0 if end == "connection" else 1, 2, 2)])
    assert errors(await worker.fetch()) == {"SHARE_SESSION_NOT_FOUND"}


@in_loop
async def test_a_fetch_whose_session_ends_during_its_acknowledgements_acquires_nothing():
    broker = ShareBroker()
    broker.produce(1, 1)
    worker = Worker(broker)
    await worker.take(max_records=1)
    broker.states.holds = True
    response = await worker.fetch((0, 0, ACCEPT))
    worker.session.close()
    assert not response.done()
    await broker.states.end_write()
    assert acquired(response) == []


@in_loop
async def test_a_forgotten_partition_is_not_fetched_but_released_at_the_end():
    broker = ShareBroker()
    broker.produce(1, 1)
    worker = Worker(broker)
    await worker.take(max_records=1)
    assert await worker.take(forgotten_topics_data=[ForgottenTopic(broker.topic_id, [0])]) == []
    worker.session.close()
    assert await Worker(broker, "b").take() == [(0, 0, 2), (1, 1, 1)]


@in_loop
async def test_a_session_that_was_opened_again_outlives_its_former_connection():
    broker = ShareBroker()
    broker.produce(1)
    before, after = Worker(broker), Worker(broker)
    await before.take()
    await after.take()
    before.session.close()
    assert not errors(await after.acknowledge((0, 0, ACCEPT)))


@in_loop
async def test_another_principal_reaches_neither_the_session_nor_the_locks_of_a_member():
    broker = ShareBroker()
    broker.produce(1)
    owner, other = Worker(broker), Worker(broker)
    other.session.authenticate("User:other", "PLAIN", None)
    await owner.take()
    assert errors(await other.acknowledge(share_session_epoch=-1)) == {"SHARE_SESSION_NOT_FOUND"}
    await other.take()
    assert errors(await other.acknowledge((0, 0, REJECT))) == {"INVALID_RECORD_STATE"}
    other.session.close()
    assert not errors(await owner.acknowledge((0, 0, ACCEPT)))


@in_loop
async def test_a_request_with_a_wrong_epoch_changes_nothing():
    broker = ShareBroker()
    broker.produce(1)
    worker = Worker(broker)
    await worker.take()
    for wrong in (0, 2, -2):
        response = await worker.acknowledge((0, 0, ACCEPT), share_session_epoch=wrong)
        assert errors(response) == {"INVALID_SHARE_SESSION_EPOCH"}
    assert errors(await worker.fetch((0, 0, ACCEPT), share_session_epoch=0)) == {"INVALID_REQUEST"}
    assert await worker.take((0, 0, RELEASE)) == [(0, 0, 2)]


def test_the_highest_epoch_is_followed_by_one() -> None:
    table, member = sessions.ShareSessions(1), sessions.Member("g", "a", "User:a")
    table.advance(member, "c", 0).next_session_epoch = 2**31 - 1
    assert table.advance(member, "c", 2**31 - 1).next_session_epoch == 1


@pytest.mark.parametrize(("sessions_max", "partitions_max"), [(1, 9), (9, 1)])
@in_loop
async def test_a_session_above_a_limit_is_refused_after_a_pause(
    monkeypatch: pytest.MonkeyPatch, sessions_max: int, partitions_max: int
):
    monkeypatch.setattr(sessions, "ALL_PARTITIONS_MAX", partitions_max)
    broker = ShareBroker(sessions_max=sessions_max)
    first = Worker(broker)
    await first.take()
    response = await Worker(broker, "b").fetch()
    assert not response.done()
    await broker.advance(500)
    assert errors(response) == {"SHARE_SESSION_LIMIT_REACHED"}
    first.session.close()
    assert await Worker(broker, "b").take() == []
