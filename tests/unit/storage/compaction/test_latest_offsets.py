"""More keys than fit into the memory."""

import random
import tracemalloc

import pytest

from storage.compaction.latest_offsets import (
    MEMORY_BYTES_PER_KEY,
    DiskSortedKeys,
    InMemoryOffsetMap,
)
from storage.vfs import OpenMode, OsVfs


@pytest.fixture
def file(tmp_path):
    return OsVfs().open(str(tmp_path / "keys"), OpenMode.CREATE)


@pytest.mark.parametrize("seed", range(5))
def test_sorting_finds_the_last_record_of_each_key(file, seed):
    rng = random.Random(seed)
    offsets = sorted(rng.sample(range(1 << 40), 1_000))
    records = [(b"%d" % rng.randrange(10 + 200 * seed), offset) for offset in offsets]
    keys = DiskSortedKeys(file, 100, 1 << 20)
    for first in range(0, 1_000, 250):
        assert keys.put(*zip(*records[first : first + 250], strict=True)) == 250
    keys.finish()
    assert list(keys.latest_encoded_offsets()) == sorted(dict(records).values())


def test_a_full_map_still_accepts_the_keys_that_it_has():
    keys = InMemoryOffsetMap(2)
    assert keys.put([b"a", b"b", b"a", b"c", b"b"], [0, 2, 4, 6, 8]) == 3
    assert list(keys.latest_encoded_offsets()) == [2, 4]


def test_keys_of_every_length_are_told_apart():
    names = [b"k" * length + end for length in range(70) for end in (b"a", b"b")]
    keys = InMemoryOffsetMap(len(names))
    assert keys.put(names, range(1_000, 1_140)) == 140
    assert len(list(keys.latest_encoded_offsets())) == 140
    assert keys.offsets_not_superseded([*names, b"other"], range(141)) == [140]


def test_the_file_stays_within_its_bound(file):
    keys = DiskSortedKeys(file, 100, 10_000)
    assert keys.put([b"%d" % mark for mark in range(1_000)], range(1_000)) == 300
    keys.finish()
    assert file.size() <= 10_000


def test_a_flipped_bit_in_the_file_fails_the_pass(file):
    keys = DiskSortedKeys(file, 10, 1 << 20)
    assert keys.put([b"%d" % mark for mark in range(30)], range(30)) == 30
    file.pwrite(bytes([file.pread(1, 27)[0] ^ 1]), 27)
    with pytest.raises(OSError, match="has changed"):
        keys.finish()


@pytest.mark.slow
@pytest.mark.parametrize("sorts", [False, True])
def test_the_keys_need_no_more_memory_than_is_counted(file, sorts):
    keys_max = 5_462  # the last key makes the dictionary grow
    tracemalloc.start()
    try:
        keys = DiskSortedKeys(file, keys_max, 1 << 30) if sorts else InMemoryOffsetMap(keys_max)
        for offset in range(4 * keys_max):
            keys.put([b"%100d" % offset], [offset + (1 << 40)])
        if sorts:
            keys.finish()
        assert next(keys.latest_encoded_offsets()) == 1 << 40
        assert tracemalloc.get_traced_memory()[1] <= keys_max * MEMORY_BYTES_PER_KEY
    finally:
        tracemalloc.stop()
