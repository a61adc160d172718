"""How long a client has not fetched a partition, with and without a session."""

import random

import pytest

from broker.api.fetching import history
from broker.api.fetching.fetched_partitions import FetchedPartition
from broker.api.fetching.sessions import FINAL_EPOCH, INITIAL_EPOCH, FetchSessionCache

APP, OTHER = ("app", "10.0.0.7"), ("app", "10.0.0.8")


@pytest.fixture
def cache():
    return FetchSessionCache(random.Random(1), now_ms=100)


def fetch(cache, now_ms, indexes=(), *, session=(0, FINAL_EPOCH), forgotten=()):
    context = cache.context(
        session_id=session[0],
        session_epoch=session[1],
        by_topic_id=False,
        partitions=[FetchedPartition("t", index, 0, 1, -1) for index in indexes],
        forgotten=[("t", index) for index in forgotten],
        now_ms=now_ms,
        fetcher=APP,
    )
    context.session.leave(None)
    return context.session_id


def silent_ms(cache, index, fetcher=APP):
    return cache.silent_ms(
        fetcher, cache.sessions_by_fetcher().get(fetcher, ()), [("t", index)], 1_000
    )


def test_a_fetch_without_a_session_counts_for_its_client_and_partition(cache):
    fetch(cache, 300, [0])
    assert [silent_ms(cache, 0), silent_ms(cache, 1), silent_ms(cache, 0, OTHER)] == [700, 900, 900]


def test_a_session_fetches_its_partitions_until_it_forgets_them(cache):
    session_id = fetch(cache, 200, [0, 1], session=(0, INITIAL_EPOCH))
    fetch(cache, 300, session=(session_id, 1), forgotten=[1])
    fetch(cache, 400, session=(session_id, 2))
    assert [silent_ms(cache, 0), silent_ms(cache, 1)] == [600, 700]
    cache.close(session_id)
    assert [silent_ms(cache, 0), silent_ms(cache, 1)] == [600, 700]


def test_a_full_history_never_overstates_a_silence(cache, monkeypatch):
    monkeypatch.setattr(history, "ENTRIES_MAX", 2)
    for index in range(3):
        fetch(cache, 200 + index, [index])
    assert [silent_ms(cache, index) for index in range(4)] == [800, 799, 798, 800]
