import os
import platform
import subprocess
import sys

import pytest

from storage.process.buffers import retain_or_copy, single_use_buffer
from storage.process.memory_use import process_bytes
from tests.support.paths import program_text


@pytest.mark.parametrize("size", [1_000, 9_000_000])
def test_a_batch_is_copied_unless_it_nearly_fills_a_buffer_of_its_own(size: int) -> None:
    own = single_use_buffer(size)
    own[:] = b"x" * size
    assert retain_or_copy(own[size // 10 :]).obj is own.obj
    assert type(retain_or_copy(own[size // 2 :])) is bytes
    assert type(retain_or_copy(memoryview(bytearray(size)))) is bytes


def test_a_very_large_buffer_takes_no_memory_until_its_bytes_arrive() -> None:
    before = process_bytes(os.getpid())
    buffer = single_use_buffer(200_000_000)
    assert process_bytes(os.getpid()) - before < len(buffer) // 2


_PAGE_FAULTS = program_text(__file__, "buffers_page_faults.py")


@pytest.mark.process
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="tests glibc's allocator")
def test_large_batches_reuse_the_pages_of_earlier_ones() -> None:
    faults = int(subprocess.check_output([sys.executable, "-c", _PAGE_FAULTS], timeout=60))
    assert faults < 6_000  # of 61,000 pages


_KEPT_MIB = program_text(__file__, "buffers_kept_mib.py")


@pytest.mark.process
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="tests glibc's allocator")
def test_a_node_can_return_the_memory_that_its_threads_have_freed() -> None:
    output = subprocess.check_output([sys.executable, "-c", _KEPT_MIB], timeout=60)
    assert int(output.split()[-1]) < 6  # of 48 MiB
