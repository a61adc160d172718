"""Where a process listens: a host and a port."""

from __future__ import annotations

from typing import NamedTuple


class Address(NamedTuple):
    """An address to bind or to connect to.

    An empty host binds every interface. The text form has brackets around an IPv6 host.
    """

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
