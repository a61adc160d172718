"""Compiles the methods of Ottla's dataclasses at their first call, not at their import.

Python 3.11 and 3.12 compile up to six methods for each dataclass, one by one, in every process.
That is a quarter of the time to import the server, and a node calls few of them. Here each
method begins as a placeholder. Its first call lets `dataclasses` compile the real method, which
replaces the placeholder in the class, so later calls cost nothing extra.

This wraps a private function of `dataclasses`. So it applies only to these two versions and to
Ottla's classes. Only the commands `ottla` and `ottla-server` turn it on, never a user's program.
Until its first call, a method has no signature for `inspect`.
"""

from __future__ import annotations

import dataclasses
import sys
from collections.abc import Callable
from functools import partial
from typing import Any

_PACKAGES = ("broker.", "controller.", "storage.", "ottla.")


def defer_dataclass_methods() -> None:
    """Defer the methods of the dataclasses that are defined from now on."""
    if sys.version_info >= (3, 13):
        return
    create = vars(dataclasses)["_create_fn"]

    def create_later(name: str, *source: Any, **scope: Any) -> Any:
        if not scope["globals"].get("__name__", "").startswith(_PACKAGES):
            return create(name, *source, **scope)
        return _placeholder(name, partial(create, name, *source, **scope))

    vars(dataclasses)["_create_fn"] = create_later


def _placeholder(name: str, create: Callable[[], Any]) -> Callable[..., Any]:
    method = None

    def placeholder(self: object, /, *arguments: Any, **named: Any) -> Any:
        nonlocal method
        if method is None:  # two threads may both compile it, with the same result
            method = create()
            method.__qualname__ = placeholder.__qualname__
            for owner in type(self).__mro__:
                if vars(owner).get(name) is placeholder:
                    setattr(owner, name, method)
        return method(self, *arguments, **named)

    placeholder.__name__ = name
    return placeholder
