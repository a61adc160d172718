"""How near a broker is to its CPU limit, as it reports this to `ottla doctor`."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Final

LOAD_SETTING: Final = "ottla.load"
"""A broker reports its load as JSON to a DescribeConfigs that asks for this name."""
WINDOW_SECONDS: Final = 60


@dataclass(frozen=True, slots=True)
class ClientLoad:
    """The load from all connections with one user and client id.

    Both names can contain any character.
    """

    user: str
    client_id: str
    share: float
    """The client's share of the event loop's time."""


@dataclass(frozen=True, slots=True)
class BrokerLoad:
    """A broker's CPU load, averaged over `seconds`.

    That period is shorter than WINDOW_SECONDS only after a start.
    """

    seconds: float
    running: float
    """The fraction of the time in which the event loop used a core."""
    waiting: float
    """The fraction of the time in which the loop had work, but got no core."""
    quota_used: float
    """The fraction of its CPU quota that the container used, or 0 if there is no quota."""
    lag_ms: float
    """The lag of the event loop, which is unrelated to consumer lag."""
    clients: tuple[ClientLoad, ...] = ()
    """The load of clients, the busiest first."""

    @property
    def utilization(self) -> float:
        """The utilization of the event loop or of the quota, whichever is higher, from 0 to 1."""
        return min(1.0, max(self.running + self.waiting, self.quota_used))

    def encode(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, text: str) -> BrokerLoad | None:
        """Decode a report, or return None for other text. Fields of later releases are ignored."""
        try:
            report = json.loads(text)
            names = ("seconds", "running", "waiting", "quota_used", "lag_ms")
            clients = tuple(
                ClientLoad(str(client["user"]), str(client["client_id"]), float(client["share"]))
                for client in report["clients"]
            )
            return cls(**{name: float(report[name]) for name in names}, clients=clients)
        except ValueError, KeyError, TypeError:
            return None
