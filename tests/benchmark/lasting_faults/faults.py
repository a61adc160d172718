"""The table of single lasting faults, and how each is caused.

Each of the three nodes leads one partition and follows two. So a fault of one node hits a leader
and a follower at once, and what remains to vary is whether that node has the active controller.
"""

from __future__ import annotations

import contextlib
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

from tests.benchmark.lasting_faults.clusters import Nodes
from tests.chaos.hosts import INTERNAL_PORT, RAFT_PORT
from tests.chaos.namespaces import CLIENTS, Network, address

PACKET_BYTES_MAX = 1000
"""Larger packets count as large. Heartbeats are smaller, and every record is larger."""
BROKER, CONTROLLER = "broker", "controller"

_REFUSE = "reject with tcp reset"
_FROM_NODES = f"ip saddr != {address(CLIENTS)}"
_LARGE = f"meta length > {PACKET_BYTES_MAX}"


@dataclass(frozen=True, slots=True)
class Fault:
    """One row. The victim and its peer are each a `BROKER` or the active `CONTROLLER`."""

    kind: str
    victim: str
    peer: str | None = None
    incoming: str = ""
    """A rule of nftables for the packets that the victim receives."""
    peers_incoming: str = ""
    """The same for the packets that the other nodes receive."""

    @property
    def name(self) -> str:
        if self.peer is None:
            return f"{self.kind}: {self.victim}"
        return f"{self.kind}: {self.peer} to {self.victim}"

    @property
    def silences_clients(self) -> bool:
        """Whether a client's connection to the victim stays open without a response."""
        return self.kind in ("paused", "deaf")


_OF_A_NODE = {
    "dead": ("", ""),
    "paused": ("", ""),
    "deaf": ("drop", ""),
    "deaf to nodes": (f"{_FROM_NODES} drop", ""),
    "internal port refused": (f"tcp dport {INTERNAL_PORT} {_REFUSE}", ""),
    "internal port dropped": (f"tcp dport {INTERNAL_PORT} drop", ""),
    "Raft port refused": (f"tcp dport {RAFT_PORT} {_REFUSE}", ""),
    "Raft port dropped": (f"tcp dport {RAFT_PORT} drop", ""),
    "large packets lost": (
        f"{_FROM_NODES} {_LARGE} drop",
        f"ip saddr $victim {_LARGE} drop",
    ),
}
_OF_A_LINK = {
    "packets dropped": "ip saddr $peer drop",
    "connections refused": f"ip saddr $peer tcp dport {{{INTERNAL_PORT}, {RAFT_PORT}}} {_REFUSE}",
}
FAULTS = (
    *(
        Fault(kind, victim, incoming=incoming, peers_incoming=peers_incoming)
        for kind, (incoming, peers_incoming) in _OF_A_NODE.items()
        for victim in (BROKER, CONTROLLER)
    ),
    *(
        Fault(kind, victim, peer, incoming)
        for kind, incoming in _OF_A_LINK.items()
        for peer, victim in ((BROKER, BROKER), (BROKER, CONTROLLER), (CONTROLLER, BROKER))
    ),
)


@contextlib.contextmanager
def lasting(fault: Fault, nodes: Nodes, network: Network, controller: int) -> Iterator[str]:
    """Keep the fault in place while the block runs. Yields a text that names the nodes."""
    broker, other = (node_id for node_id in network.hosts if node_id != controller)
    victim = controller if fault.victim == CONTROLLER else broker
    peer = controller if fault.peer == CONTROLLER else other
    with contextlib.ExitStack() as healing:
        if fault.kind == "dead":
            nodes.kill(victim)
            healing.callback(nodes.start, victim)
        elif fault.kind == "paused":
            nodes.pause(victim)
            healing.callback(nodes.resume, victim)
        for host in network.hosts:
            if rule := fault.incoming if host == victim else fault.peers_incoming:
                _nft(network, host, _firewall(rule, victim=victim, peer=peer))
                healing.callback(_nft, network, host, "delete table ip fault\n")
        yield f"victim {victim}, controller {controller}" + (f", peer {peer}" if fault.peer else "")


def _firewall(rule: str, *, victim: int, peer: int) -> str:
    """Filter only what arrives, because a sender notices a packet that its own host drops."""
    return (
        f"define victim = {address(victim)}\n"
        f"define peer = {address(peer)}\n"
        "add table ip fault\n"
        "add chain ip fault input { type filter hook input priority 0; }\n"
        f"add rule ip fault input iifname eth0 {rule}\n"
    )


def _nft(network: Network, host: int, commands: str) -> None:
    with network.inside(host):
        subprocess.run(["nft", "-f", "-"], input=commands, text=True, check=True)
