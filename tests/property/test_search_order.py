"""The pages of a search in the console have each match once, in the order that they state."""

import random
from itertools import batched, count
from types import SimpleNamespace

import pytest

from broker.web.console import listing
from broker.web.records.reading import UserTopicReader
from ottla.record.compression import Compression
from ottla.tools.search import scan
from ottla.tools.search.offsets import offsets_at
from tests.support.client.fake_topic import FakeLog, batch, decoder, record

SMALL = {"WINDOW_BYTES_MIN": 70, "WINDOW_BYTES_MAX": 300, "GROUP_BYTES": 200, "PENDING_BYTES": 900}
SEARCHES = [{}, {"key": "wanted"}, {"text": "wanted"}]
PAGES_MAX = 500


class Partition(list):
    leader_id = 1


class Reader(FakeLog):
    position = UserTopicReader.position
    positions = offsets_at

    def __init__(self, partitions):
        super().__init__([*map(Partition, partitions)])
        self.high_watermarks = {index: offsets.stop for index, offsets in self.whole().items()}

    def ranges(self, indexes):
        return {index: self.whole()[index] for index in indexes}


def random_topic(rng, *, has_late_records):
    """Return a topic and its records. Any partition may have the key, as after adding some."""
    stored, partitions = [], []
    for index in range(rng.randint(1, 5)):
        times = [rng.randrange(100) for _ in range(rng.randrange(25))]
        share = rng.choice([0.1, 0.5, 1])
        records = [
            record(
                b"x" * rng.randrange(60),
                b"wanted" if rng.random() < share else b"other",
                partition=index,
                offset=2 * number,
                timestamp=timestamp,
            )
            for number, timestamp in enumerate(times if has_late_records else sorted(times))
        ]
        stored += records
        codec = rng.choice([Compression.NONE, Compression.GZIP])
        parts = batched(records, rng.randint(1, 5), strict=False)
        partitions.append([batch([*part], codec) for part in parts])
    return Reader(partitions), stored


@pytest.fixture
def read_pages(monkeypatch):
    """Return a function that follows a search's links with small, slow steps."""

    def read(rng, reader, query, before_page=lambda number: None):
        ticks = count(step=rng.choice([0, 0.2, 100]))
        monkeypatch.setattr(scan, "time", SimpleNamespace(monotonic=ticks.__next__))
        monkeypatch.setattr(listing, "RECORDS_PER_PAGE", rng.randint(1, 9))
        monkeypatch.setattr(listing, "UserTopicReader", lambda *_: reader)
        for number in range(PAGES_MAX):
            before_page(number)
            request = SimpleNamespace(user=None, shared=SimpleNamespace(schemas=None), query=query)
            search = listing.RecordListing(request, "t")
            page, changes = search.page(search.ranges())
            yield page
            if page.cursor is None:
                return
            query = {name: value for name, value in (query | changes).items() if value}
        pytest.fail("the search makes no progress")

    for name, value in SMALL.items():
        monkeypatch.setattr(scan, name, value)
    monkeypatch.setattr(listing, "decoder_for", lambda *_: decoder({}))
    return read


def start(newest_first):
    return {} if newest_first else {"from": "earliest"}


def is_sorted(records, newest_first):
    times = [one.timestamp for one in records]
    return times == sorted(times, reverse=newest_first)


def by_partition(records):
    return sorted(records, key=lambda one: one.partition)


@pytest.mark.parametrize("has_late_records", [False, True])
@pytest.mark.parametrize("newest_first", [False, True])
@pytest.mark.parametrize("search", SEARCHES, ids=str)
def test_the_pages_have_each_match_once_in_the_order_that_they_state(
    read_pages, search, newest_first, has_late_records
):
    for seed in range(25):
        rng = random.Random(seed)
        reader, stored = random_topic(rng, has_late_records=has_late_records)
        pages = [*read_pages(rng, reader, search | start(newest_first))]
        found = [one for page in pages for one in page.records]
        matches = [one for one in stored if not search or one.key == b"wanted"]
        assert by_partition(found) == by_partition(matches[:: -1 if newest_first else 1]), seed
        assert has_late_records or is_sorted(found, newest_first), seed
        shown = []
        for page in pages:
            shown += page.records
            assert page.is_sorted == is_sorted(shown, newest_first), seed


@pytest.mark.parametrize("offline_page", [0, 1])
@pytest.mark.parametrize("newest_first", [False, True])
def test_a_partition_that_is_offline_for_one_page_loses_and_repeats_no_record(
    read_pages, newest_first, offline_page
):
    stored = [[record(partition=i, offset=n, timestamp=n) for n in range(30)] for i in range(2)]
    reader = Reader([[batch(records)] for records in stored])

    def set_leader(number):
        reader.partitions[1].leader_id = None if number == offline_page else 1

    pages = [*read_pages(random.Random(0), reader, start(newest_first), set_leader)]
    found = [one for page in pages for one in page.records]
    assert sorted((one.partition, one.offset) for one in found) == [
        (index, offset) for index in range(2) for offset in range(30)
    ]
    assert pages[-1].is_sorted == is_sorted(found, newest_first)


def test_a_key_in_a_large_topic_is_found_at_once_and_no_order_is_stated(read_pages, monkeypatch):
    monkeypatch.setattr(scan, "SORTED_KEY_SEARCH_OFFSETS_MAX", 19)
    reader = Reader([[batch([record(key=b"wanted", partition=index)])] for index in range(20)])
    first = next(read_pages(random.Random(0), reader, {"key": "wanted"}))
    assert first.records
    assert not first.is_sorted
    assert len({*reader.fetched}) < 20
