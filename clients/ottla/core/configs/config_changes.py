"""Changes of single settings, as clients request them and brokers apply them (KIP-339)."""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum


class ConfigOperation(IntEnum):
    """What a change does to a setting. APPEND and SUBTRACT change the entries of a list. The
    numbers are those of IncrementalAlterConfigs."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


@dataclass(frozen=True, slots=True)
class ConfigChange:
    """A change of one setting. `value` is None only if the setting is deleted."""

    key: str
    operation: ConfigOperation
    value: str | None = None
