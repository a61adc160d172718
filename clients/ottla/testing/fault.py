"""The handles of faults."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, Self

from ottla.core.errors import OttlaError
from ottla.local.tally import Tally

_POLL_SECONDS: Final = 0.005


class Fault:
    """A fault that is in force until `undo`, or until the end of its ``with`` block."""

    def __init__(self, name: str, undo: Callable[[], None]) -> None:
        self._name = name
        self._undo = undo

    def __repr__(self) -> str:
        return f"<{self._name}>"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.undo()

    def undo(self) -> None:
        """End the fault. Does nothing if it has ended."""
        self._undo()


class RequestFault(Fault):
    """A fault that fails or delays requests."""

    def __init__(self, name: str, undo: Callable[[], None], tally: Tally) -> None:
        super().__init__(name, undo)
        self._tally = tally

    @property
    def hits(self) -> int:
        """How many requests the fault has hit, in the whole cluster. It stays after `undo`."""
        return self._tally.hits()

    def wait(self, hits: int = 1, seconds_max: float = 30.0) -> None:
        """Wait until the fault has hit so many requests. OttlaError after `seconds_max`."""
        deadline = time.monotonic() + seconds_max
        while self.hits < hits:
            if time.monotonic() > deadline:
                raise OttlaError(
                    f"{self._name} hit {self.hits} of {hits} requests within {seconds_max:g} s"
                )
            time.sleep(_POLL_SECONDS)
