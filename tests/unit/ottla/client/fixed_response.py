"""A fake cluster that returns the same response to every request."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ottla.client.errors import ConnectionLostError


class OneAnswer:
    """A cluster that answers so, once it has lost `losses` answers."""

    def __init__(self, response: object, losses: int = 0) -> None:
        self.response = response
        self.losses = losses
        self.asked: list[Any] = []

    def ask(self, key: object, message: object, kind: object) -> object:
        self.asked.append(message)
        if self.losses:
            self.losses -= 1
            raise ConnectionLostError("lost")
        return self.response

    def retry(self, what: str, attempt: Callable[[], object]) -> object:
        while True:
            try:
                return attempt()
            except ConnectionLostError:
                continue
