"""A case of the generated test: a fault, and the clusters in which it is tried."""

from __future__ import annotations

import importlib
import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum
from pathlib import Path
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from tests.advice.site import Site

FIRST_CONTROLLER_ID = 101
"""The id of the first controller that has a node of its own."""
CHOICES: Mapping[str, Sequence[Any]] = {
    "combined": (True, False),
    "auto_join": (True, False),
    "unclean": (True, False),
    "healing": (True, False),
    "replication_factor": (1, 2, 3),
}
"""The settings that change a remedy, with their values."""


@dataclass(frozen=True, slots=True)
class Setup:
    """A cluster. Its brokers have the ids from 1 on."""

    brokers: int = 3
    controllers: int = 1
    combined: bool = True
    """Whether the first brokers are the controllers."""
    auto_join: bool = False
    unclean: bool = False
    healing: bool = False
    replication_factor: int = 3
    disks: int = 1
    """The number of log directories of each broker."""
    local: bool = False
    """Whether it is a cluster of `ottla up`. Only `brokers` and `settings` apply to that."""
    settings: Mapping[str, Any] = field(default_factory=dict)
    """Further settings of all nodes."""

    @property
    def broker_ids(self) -> list[int]:
        return [*range(1, self.brokers + 1)]

    @property
    def controller_ids(self) -> list[int]:
        first = 1 if self.combined else FIRST_CONTROLLER_ID
        return [*range(first, first + self.controllers)]

    @property
    def min_insync_replicas(self) -> int:
        return 2 if self.replication_factor >= 3 else 1


@dataclass(frozen=True, slots=True)
class Case:
    """`cause` breaks a healthy cluster. The doctor must then report all of `kinds`."""

    name: str
    cause: Callable[[Any], None]
    kinds: tuple[str, ...]
    setup: Setup
    vary: tuple[str, ...]
    marks: tuple[Any, ...]

    def draw_setup(self, seed: int) -> Setup:
        chance = random.Random(f"{self.name} {seed}")
        return replace(self.setup, **{name: chance.choice(CHOICES[name]) for name in self.vary})


_cases: dict[str, Case] = {}


def case(
    *kinds: str | Enum, vary: Sequence[str] = (), marks: Sequence[Any] = (), **setup: Any
) -> Callable[[Callable[[Any], None]], Callable[[Site], None]]:
    """Register a function as a case.

    `setup` has fields of `Setup`. The seed draws those that `vary` names. `marks` are pytest's.
    """

    def register(cause: Callable[[Any], None]) -> Callable[[Site], None]:
        name = cause.__name__
        assert kinds, f"{name} names no kind of finding"
        assert name not in _cases, f"two cases have the name {name}"
        values = tuple(kind.value if isinstance(kind, Enum) else kind for kind in kinds)
        _cases[name] = Case(name, cause, values, Setup(**setup), tuple(vary), tuple(marks))
        return cause

    return register


def all_cases() -> list[Case]:
    """Return the cases of all files in the folder `cases`."""
    for file in sorted((Path(__file__).parent / "cases").glob("*.py")):
        importlib.import_module(f"tests.advice.cases.{file.stem}")
    return [*_cases.values()]
