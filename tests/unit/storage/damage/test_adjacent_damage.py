"""A wrong offset is no gap, even if the next batch is damaged too."""

import pytest

from ottla.record.batch import MAGIC_POSITION
from ottla.record.build import build_batch
from storage.segments.checked_batches import BatchWalker, Damage
from storage.vfs import OpenMode
from tests.support.storage.memory_vfs import MemoryVfs


@pytest.mark.parametrize(
    ("position", "compacts"), [(MAGIC_POSITION, False), (MAGIC_POSITION, True), (3, False)]
)
def test_only_the_two_damaged_batches_are_lost(position, compacts):
    records = [(b"key", b"value", (), 1)]
    batches = [build_batch(records, base_offset=offset, leader_epoch=0) for offset in range(30)]
    batches[0][7] ^= 16
    batches[1][position] ^= 128
    file = MemoryVfs().open("/0.log", OpenMode.CREATE)
    file.write(b"".join(batches))
    walk = BatchWalker(file, file.size(), 0, 30, compacts=compacts).walk(resolves=True)
    assert [one.base_offset for _, one in walk if not isinstance(one, Damage)] == [*range(2, 30)]
