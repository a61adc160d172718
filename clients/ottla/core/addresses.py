"""Where a process listens: a host and a port."""

from __future__ import annotations

from typing import Final, NamedTuple


class Address(NamedTuple):
    """An address to bind or to connect to.

    An empty host binds every interface. The text form has brackets around an IPv6 host.
    """

    host: str
    port: int

    def __str__(self) -> str:
        if self == SERVING_BROKER:
            return "this web address"
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


SERVING_BROKER: Final = Address("this-broker.invalid", 1)
"""The placeholder for the broker that serves a request to the console or the HTTP API.

It is never resolved. Its text form completes the words "the broker at" in error messages.
"""
