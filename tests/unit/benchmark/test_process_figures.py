"""The figures of a node include its children, which may end at any moment."""

import os
import sys

import pytest

from tests.benchmark.compare import system

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the benchmarks read /proc")
ENDED = 2**22 + 1  # above the highest process id


@pytest.mark.parametrize("read", [system.compiler_threads, system.cpu_seconds_with_children])
def test_a_child_may_end_while_it_is_read_but_the_node_may_not(monkeypatch, read):
    monkeypatch.setattr(system, "_family", lambda pid: [pid, ENDED])
    assert read([os.getpid()]) is not None
    with pytest.raises(FileNotFoundError):
        read([ENDED])
