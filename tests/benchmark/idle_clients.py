"""The memory of a broker with many idle TLS clients, in a real cgroup of 1 GiB. Run it as root:

    python -m tests.benchmark.idle_clients [CLIENTS]

Each client has written and read one batch of 900 kB.
"""

import contextlib
import sys

from ottla.testing import Cluster
from storage.memory import MIB
from tests.support.cluster.crowds import WITH_PLAIN, Crowd, ask, produce_error, produce_request
from tests.support.machine.memory_groups import MemoryGroup


def main(count: int) -> None:
    with MemoryGroup(1024 * MIB) as group:
        cluster = Cluster(1, secure=True, settings=WITH_PLAIN)
        with contextlib.ExitStack() as stack:
            with group.entered():
                stack.enter_context(cluster)
            topic, before = cluster.fresh_topic(partitions=1), group.used_bytes
            peers = stack.enter_context(Crowd(cluster)).add_idle(topic, count)
            used, small = group.used_bytes, produce_request(topic, 10)
            served = sum(produce_error(r) == 0 for peer in peers if (r := ask(peer, small)))
            print(
                f"{served} of {count} clients are served in {used // MIB} MiB, "
                f"{(used - before) // count // 1024} KiB each; {group.kills} processes were killed"
            )


if __name__ == "__main__":
    main(int(sys.argv[1]) if len(sys.argv) > 1 else 5_000)
