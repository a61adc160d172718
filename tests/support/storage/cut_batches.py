"""The fault of releases 0.3.0 to 0.5.0 with cramjam 2.13 or older."""

import pytest

from ottla.record import compression
from ottla.record.compression import Compression
from tests.support.storage.compaction import keyed

PAIRS = [(b"key-%d" % number, b"a value of some length " * 10) for number in range(200)]


def cut_lz4_blocks(patch: pytest.MonkeyPatch) -> None:
    """Plant the fault: only the first 8 KiB of each block are written."""
    whole = compression._lz4_block
    patch.setattr(compression, "_lz4_block", lambda plain, level: whole(plain[:8192], level))


def cut_batch(**fields) -> memoryview:
    """`PAIRS` as those releases stored them, with a valid CRC."""
    with pytest.MonkeyPatch.context() as patch:
        cut_lz4_blocks(patch)
        patch.setattr(compression, "_reads_back", lambda *_: True)
        return keyed(*PAIRS, compression=Compression.LZ4, **fields)
