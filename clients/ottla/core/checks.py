"""Checks of our own invariants. Unlike ``assert``, they also run under ``python -O``."""

from __future__ import annotations

from ottla.core.errors import InvariantError


def check(condition: bool, message: str, **state: object) -> None:
    """Raise InvariantError with `message` and the named state unless `condition` holds.

    Use this only for bugs in Ottla. Faults of a peer or a disk have their own kinds of error.
    """
    if not condition:
        state_text = ", ".join(f"{name}={value!r}" for name, value in state.items())
        raise InvariantError(f"{message} ({state_text})" if state_text else message)
