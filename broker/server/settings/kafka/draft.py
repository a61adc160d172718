"""The state that the steps of a conversion from Kafka's configuration share."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from dataclasses import dataclass, field

from ottla.core.errors import ConfigError


@dataclass(slots=True)
class ConversionDraft:
    """A conversion in progress. Its steps rewrite `values` from Kafka's into Ottla's settings."""

    values: dict[str, str]
    users: dict[str, str] = field(default_factory=dict)
    problems: list[str] = field(default_factory=list)
    """Errors that the user must fix before a node may start with the result."""
    notes: list[str] = field(default_factory=list)
    """Remarks for the user that do not prevent a start."""
    unused: dict[str, list[str]] = field(default_factory=dict)
    """The names of dropped settings, by the reason."""
    missing: set[str] = field(default_factory=set)
    """Settings that lack a valid value because of a problem that is already reported.

    The final check does not report them again.
    """

    def items(self, name: str) -> list[str]:
        """Return the entries of a setting that is a comma-separated list."""
        return [item.strip() for item in self.values.get(name, "").split(",") if item.strip()]

    def number(self, name: str, default: int) -> int:
        """Return the setting as an integer, or `default` if it is absent or no integer.

        A later step reports an invalid value.
        """
        try:
            return int(self.values[name])
        except KeyError, ValueError:
            return default

    def drop(self, name: str, reason: str) -> None:
        """Remove a setting that Ottla does not use, and record the reason for the report."""
        if self.values.pop(name, None) is not None:
            self.unused.setdefault(reason, []).append(name)

    def refuse(self, problem: str, *missing: str) -> None:
        """Record a problem. `missing` are the settings that it leaves without a valid value."""
        self.problems.append(problem)
        self.missing.update(missing)

    @contextlib.contextmanager
    def collect_problems(self, *missing: str) -> Iterator[None]:
        """Record a ConfigError as a problem, and continue after the block."""
        try:
            yield
        except ConfigError as error:
            self.refuse(str(error), *missing)
