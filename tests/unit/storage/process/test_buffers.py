import os
import platform
import subprocess
import sys

import pytest

from storage.process.buffers import retain_or_copy, single_use_buffer
from storage.process.memory_use import process_bytes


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


_PAGE_FAULTS = """
from resource import RUSAGE_SELF, getrusage
from storage.process.buffers import let_malloc_keep_freed_memory, single_use_buffer
let_malloc_keep_freed_memory()
batch = b"x" * 1_000_000
before = getrusage(RUSAGE_SELF).ru_minflt
for _ in range(50):
    waiting = [single_use_buffer(len(batch)) for _ in range(5)]
    while waiting:
        waiting.pop()[:] = batch
print(getrusage(RUSAGE_SELF).ru_minflt - before)
"""


@pytest.mark.process
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="tests glibc's allocator")
def test_large_batches_reuse_the_pages_of_earlier_ones() -> None:
    faults = int(subprocess.check_output([sys.executable, "-c", _PAGE_FAULTS], timeout=60))
    assert faults < 6_000  # of 61,000 pages


_KEPT_MIB = """
import os
import threading
from storage.process.memory_use import process_bytes
from broker.main import main
from storage.process.buffers import return_freed_memory, let_malloc_keep_freed_memory

try:
    main(["--version"])
except SystemExit:
    pass
let_malloc_keep_freed_memory()
before = process_bytes(os.getpid())
all_have_one = threading.Barrier(8)

def use_a_buffer():
    buffer = b"x" * (6 << 20)
    all_have_one.wait()

threads = [threading.Thread(target=use_a_buffer) for _ in range(all_have_one.parties)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
return_freed_memory()
print((process_bytes(os.getpid()) - before) >> 20)
"""


@pytest.mark.process
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="tests glibc's allocator")
def test_a_node_can_return_the_memory_that_its_threads_have_freed() -> None:
    output = subprocess.check_output([sys.executable, "-c", _KEPT_MIB], timeout=60)
    assert int(output.split()[-1]) < 6  # of 48 MiB
