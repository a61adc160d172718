"""The types and the encoding of the calls that a broker's mirroring code serves.

A call comes from an administrator (`ottla mirror ...`) or from another broker of this cluster.

A call between brokers is the JSON array ``[name, arguments]``, and its response is any JSON.
Dataclasses travel as objects, and bytes as hexadecimal text.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any, Protocol, TypeAlias

from ottla.core.text.typed_json import as_json
from storage.process.slicing import Work, paced, run_coroutine


class Arguments(Protocol):
    def __call__[T](self, kind: type[T], /) -> T:
        """Return the call's arguments as this dataclass, or raise INVALID_REQUEST."""
        ...


@dataclass(frozen=True, slots=True, repr=False)
class AdminCall:
    """An administrator's call, already authorized on the cluster. Its arguments may contain a
    secret.
    """

    arguments: Arguments
    is_trial: bool = False
    """Whether this is a dry run, which must change nothing because the audit log omits it."""
    may_see_topic: Callable[[str], bool] = lambda topic: True
    may_see_group: Callable[[str], bool] = lambda group: True
    shown: Callable[[str], str] = str
    """Removes from a sentence the topics that the user may not see (`TopicNameMasker.text`)."""


AdminHandler: TypeAlias = Callable[[AdminCall], Awaitable[object]]
BrokerHandler: TypeAlias = Callable[[Any], Awaitable[object]]


async def encode_json(value: object) -> bytes:
    """Encode a value as JSON. `Work` and `paced` let a long encoding yield to the event loop."""
    encoder = json.JSONEncoder(default=_as_json, separators=(",", ":"))
    return await Work(lambda: "".join(paced(encoder.iterencode(value))).encode())


def _as_json(value: object) -> object:
    return value.hex() if isinstance(value, bytes) else as_json(value)


async def gather_or_cancel(*coroutines: Coroutine[Any, Any, Any]) -> list[Any]:
    """Run coroutines like `asyncio.gather`, but cancel the others when one raises an error.

    Each coroutine runs under `run_coroutine`, so its long loops can yield to the event loop.
    """
    tasks = [asyncio.ensure_future(run_coroutine(coroutine)) for coroutine in coroutines]
    try:
        return await asyncio.gather(*tasks)
    finally:
        for task in tasks:
            task.cancel()
