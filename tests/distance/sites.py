"""Clusters on sites that are far apart. Needs root.

Hosts of one site, and the clients, reach each other over the bridge of tests/chaos/namespaces.py.
Packets between sites pass through router.py.
"""

import contextlib
import fcntl
import json
import os
import re
import struct
import subprocess
import sys
from typing import NamedTuple

from tests.chaos.hosts import CLIENT_PORT, HOSTS_PREFIX, INTERNAL_PORT, RAFT_PORT, AddressedCluster
from tests.chaos.namespaces import CLIENTS, Network, address
from tests.distance import router
from tests.support.mirror.pair import Side

_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x1, 0x1000
_FAILOVER = re.compile(
    r"no longer the active controller|broker \d+ (is silent|sent no heartbeat|has not responded)"
)


class Line(NamedTuple):
    round_trip_ms: int
    bits_per_second: int
    queue_ms: int = 200


FAR = Line(100, 100_000_000)
NARROW = Line(100, 1_000_000)


class Sites(Network):
    """Each of `sites` lists its hosts. The thread that enters is on the host of the clients."""

    def __init__(self, folder, line, *sites):
        super().__init__(0, folder)
        self.hosts = [host for site in sites for host in site]
        self._site_of = {host: number for number, site in enumerate(sites) for host in site}
        self._line = line
        self._router = None

    def set_line(self, line):
        print(json.dumps(line), file=self._router.stdin, flush=True)

    def close(self):
        if self._router is not None:
            self._router.communicate()
        super().close()

    def _make(self):
        super()._make()
        with contextlib.ExitStack() as opened:
            devices = {host: self._add_device(host, opened) for host in self.hosts}
            hosts = {host: (devices[host], self._site_of[host]) for host in self.hosts}
            self._router = subprocess.Popen(
                [sys.executable, router.__file__, json.dumps(hosts)],
                stdin=subprocess.PIPE,
                text=True,
                pass_fds=[*devices.values()],
                start_new_session=True,  # for a share of the CPU of its own
            )
        self.set_line(self._line)
        self.enter(CLIENTS)

    def _add_device(self, host, opened):
        # CUBIC is the default of Linux. Unlike BBR, it fills the queue until packets are lost.
        routes = (
            f"route add {address(other)} dev wan src {address(host)} congctl cubic\n"
            for other in self.hosts
            if self._site_of[other] != self._site_of[host]
        )
        commands = "link set wan txqueuelen 10000 up\n" + "".join(routes)
        with self.inside(host):
            device = os.open("/dev/net/tun", os.O_RDWR)
            opened.callback(os.close, device)
            fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", b"wan", _IFF_TUN | _IFF_NO_PI))
            subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)
        return device


class SiteCluster(AddressedCluster, Side):
    """Three nodes. With `tens=1`, they are on the hosts 11, 12 and 13."""

    def __init__(self, sites, folder, tens=1, settings=None):
        super().__init__(
            folder / f"cluster-{tens}",
            f"{HOSTS_PREFIX}{tens}",
            (1, 2, 3),
            (CLIENT_PORT, INTERNAL_PORT, RAFT_PORT),
            {"allow.plaintext": True, **(settings or {})},
        )
        self._sites = sites
        self._tens = tens

    def start(self, node_id, *, wait=True):
        with self._sites.inside(10 * self._tens + node_id):
            super().start(node_id, wait=False)
        if wait:
            self.wait_serving(node_id)

    def start_all(self):
        for node_id in self.node_ids:
            self.start(node_id, wait=False)
        self._wait_ready()


def _logged(cluster):
    logs = {one: cluster.directory / f"node-{one}/server.log" for one in cluster.node_ids}
    return {f"{line} ({one})" for one, log in logs.items() for line in log.read_text().splitlines()}


@contextlib.contextmanager
def without_failover(cluster, topic):
    """In the block, no controller resigns, and no leader or ISR of `topic` changes."""
    cluster.wait_in_sync(topic)
    partitions = cluster._partitions(topic)
    before = _logged(cluster)
    try:
        yield
    finally:
        lines = _logged(cluster) - before
        assert not [line for line in lines if _FAILOVER.search(line)], "\n".join(sorted(lines))
    assert cluster._partitions(topic) == partitions
