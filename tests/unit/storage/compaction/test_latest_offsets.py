"""More keys than fit into the memory."""

import random
import tracemalloc

import pytest

from storage.compaction.latest_offsets import KEY_BYTES, KeyMap, SortedKeys
from storage.vfs import OpenMode, OsVfs


@pytest.fixture
def file(tmp_path):
    return OsVfs().open(str(tmp_path / "keys"), OpenMode.CREATE)


@pytest.mark.parametrize("seed", range(5))
def test_sorting_finds_the_last_record_of_each_key(file, seed):
    rng = random.Random(seed)
    offsets = sorted(rng.sample(range(1 << 40), 1_000))
    records = [(b"%d" % rng.randrange(10 + 200 * seed), offset) for offset in offsets]
    keys = SortedKeys(file, 100, 1 << 20)
    assert all(keys.put(*record) for record in records)
    keys.finish()
    assert {record for record in records if keys.is_latest(*record)} == dict(records).items()


def test_the_file_stays_within_its_bound(file):
    keys = SortedKeys(file, 100, 10_000)
    assert sum(keys.put(b"%d" % offset, offset) for offset in range(1_000)) == 300
    keys.finish()
    assert file.size() <= 10_000


def test_a_flipped_bit_in_the_file_fails_the_pass(file):
    keys = SortedKeys(file, 10, 1 << 20)
    assert all(keys.put(b"%d" % offset, offset) for offset in range(30))
    file.pwrite(bytes([file.pread(1, 27)[0] ^ 1]), 27)
    with pytest.raises(OSError, match="has changed"):
        keys.finish()


@pytest.mark.slow
@pytest.mark.parametrize("sorts", [False, True])
def test_the_keys_need_no_more_memory_than_is_counted(file, sorts):
    keys_max = 5_462  # the last key makes the dictionary grow
    tracemalloc.start()
    try:
        keys = SortedKeys(file, keys_max, 1 << 30) if sorts else KeyMap(keys_max)
        for offset in range(4 * keys_max):
            keys.put(b"%100d" % offset, offset + (1 << 40))
        if sorts:
            keys.finish()
        assert tracemalloc.get_traced_memory()[1] <= keys_max * KEY_BYTES
    finally:
        tracemalloc.stop()
