"""A voter's transport, and what it reports."""

from __future__ import annotations

import threading

from controller.quorum.messages import Message, VoterIdentity
from controller.quorum.timings import Timings
from controller.quorum.transport import Transport


class Nobody:
    """Events that must not happen."""

    level = 25

    def fault_of(self, peer_id: int, directory_id: bytes) -> str | None:
        return None

    def committed_voters(self) -> tuple[int, bytes]:
        raise AssertionError

    def voters_reported(self, index: int, voters: bytes) -> None:
        raise AssertionError

    def connected(self, peer_id: int, directory_id: bytes) -> None:
        raise AssertionError

    def disconnected(self, peer_id: int) -> None:
        raise AssertionError

    def gone(self, peer_id: int) -> None: ...

    def received(self, peer_id: int, directory_id: bytes, messages: list[Message]) -> None:
        raise AssertionError


class Seen(Nobody):
    """Tells when the way to a voter is open."""

    def __init__(self) -> None:
        self.open = threading.Event()

    def connected(self, peer_id: int, directory_id: bytes) -> None:
        self.open.set()

    def disconnected(self, peer_id: int) -> None:
        pass

    def gone(self, peer_id: int) -> None: ...


def transport(node_id: int, voters: dict[int, tuple[str, int]], seen: Seen) -> Transport:
    own = VoterIdentity("cluster", node_id, bytes([node_id]) * 16, 1)
    timings = Timings(dial_retry_ms=600_000)
    return Transport(own, voters[node_id], seen, timings=timings)
