"""The delays between the attempts at a record."""

from __future__ import annotations

import math
from collections.abc import Iterable
from itertools import islice
from operator import length_hint
from types import EllipsisType
from typing import Any, Final, TypeAlias

from ottla.core.errors import ConfigError

Errors: TypeAlias = type[BaseException] | tuple[type[BaseException], ...]

_ENDLESS_ABOVE_DELAY_COUNT: Final = 10_000
"""An iterator of unknown length counts as endless if it yields more delays than this."""
_DELAYS_MAX: Final = 1_000_000
_FOREVER_SECONDS: Final = 1e9
_TEST_RETRY_DELAY_SECONDS: Final = 0.01
_RETRY_OPTION_ADVICE: Final = (
    "retry lists the seconds before each further attempt, as in retry=[1, 10, 60]; "
    "retry=[1, 10, 60, ...] repeats the last delay for ever"
)


class Endless(tuple[float, ...]):
    """A tuple of delays in which the last delay repeats for ever."""

    __slots__ = ()


def checked_delays(retry: Iterable[float | EllipsisType]) -> tuple[float, ...]:
    """Validate the option `retry`, and return it as a tuple, which may be `Endless`.

    Raises ConfigError.
    """
    if isinstance(retry, Endless):
        return retry
    if not isinstance(retry, Iterable):
        raise ConfigError(_RETRY_OPTION_ADVICE)
    count_max = min(max(length_hint(retry), _ENDLESS_ABOVE_DELAY_COUNT), _DELAYS_MAX)
    delays: list[Any] = []
    try:
        for delay in islice(retry, count_max + 1):
            delays.append(delay)
            # Stop at a delay that means for ever. A generator of powers would otherwise fill the
            # memory with huge integers.
            if _is_delay(delay) and delays[-1] > _FOREVER_SECONDS:
                break
    except OverflowError:  # as from min(60, 0.5 * 2**n) for a large n
        delays.append(...)
    if len(delays) > count_max:
        delays[-1] = ...
    is_endless = len(delays) > 1 and delays[-1] is ...
    if is_endless:
        delays.pop()
    if not all(map(_is_delay, delays)):
        raise ConfigError(_RETRY_OPTION_ADVICE)
    return Endless(delays) if is_endless else tuple(delays)


def delay_after(retry: tuple[float, ...], failures: int) -> float | None:
    """Return the seconds until the next attempt, or None if no attempt is left.

    `failures` is at least 1.
    """
    if failures <= len(retry):
        return retry[failures - 1]
    return retry[-1] if isinstance(retry, Endless) else None


def without_delays(retry: tuple[float, ...]) -> tuple[float, ...]:
    """Return the same number of retries without delays.

    Endless retries keep a short delay, which spares the CPU.
    """
    return (
        Endless([_TEST_RETRY_DELAY_SECONDS]) if isinstance(retry, Endless) else (0.0,) * len(retry)
    )


def _is_delay(value: object) -> bool:
    return isinstance(value, int | float) and 0 <= value < math.inf
