"""Keeps the machine busy, and finds brokers that were fenced although they were only slow."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence

from tests.chaos.availability import Injury

_SPIN = "import os\nwhile os.getppid() == {parent}: sum(range(100_000))"
_EXPIRED = re.compile(r"broker (\d+) (?:sent no heartbeat|is silent): fence it")
BETWEEN_NODES = frozenset({"one way", "between two", "packet loss", "connection resets"})
"""These faults harm the way between nodes, so that the broker at either end may be fenced."""


@contextlib.contextmanager
def busy_cores(load: int) -> Iterator[None]:
    """Runs `load` processes per core that never wait. Each has its own session, as a node has,
    because Linux may share the cores between sessions."""
    command = [sys.executable, "-S", "-c", _SPIN.format(parent=os.getpid())]
    with contextlib.ExitStack() as stack:
        for _ in range(load * (os.cpu_count() or 1)):
            process = stack.enter_context(subprocess.Popen(command, start_new_session=True))
            stack.callback(process.kill)
        yield


def expired_leases(logs: Iterable[str]) -> Counter[int]:
    """How often the lease of each broker expired."""
    return Counter(int(broker) for log in logs for broker in _EXPIRED.findall(log))


def unharmed(fenced: Counter[int], injuries: Sequence[Injury]) -> list[int]:
    """The brokers that were fenced in a round whose faults did not concern them."""
    if any(injury.kind in BETWEEN_NODES for injury in injuries):
        return []
    harmed = {node for injury in injuries for node in injury.nodes}
    return [broker for broker in fenced.elements() if broker not in harmed]
