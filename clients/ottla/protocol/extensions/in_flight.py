"""The records in flight of a share partition, as its leader reports them to Ottla's tools.

Kafka's protocol has no field for them. They are read-only entries among the settings of the group,
which DescribeConfigs returns only if a request names them. Apache Kafka ignores the names.

    name    ottla.share.in.flight.TOPIC.PARTITION
    value   {"acquired": 3, "delivery_counts": {"1": 2, "4": 1}}

A reader ignores further keys of the value.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from ottla.core.errors import DecodeError

PREFIX: Final = "ottla.share.in.flight."
ENTRIES_PER_REQUEST_MAX: Final = 16
"""The most entries in one request. For each entry, the leader walks through the unfinished records
of a partition.
"""
_RESOURCE_NAME_PATTERN: Final = re.compile(re.escape(PREFIX) + r"(.{1,249})\.([0-9]{1,9})")


@dataclass(frozen=True, slots=True)
class InFlight:
    """The records of a share partition that were delivered and are not finished."""

    acquired: int
    """How many records are locked for a member. The others wait for their next delivery."""
    delivery_counts: Mapping[int, int] | None
    """The number of records for each delivery count. It is None if the leader has not loaded the
    share partition, because no member has fetched from it.
    """

    def encode(self) -> str:
        counts = self.delivery_counts
        ordered = None if counts is None else dict(sorted(counts.items()))
        return json.dumps({"acquired": self.acquired, "delivery_counts": ordered})

    @classmethod
    def decode(cls, text: str) -> InFlight:
        """Parse the result of `encode`. Raises DecodeError."""
        try:
            value = json.loads(text)
            counts = value["delivery_counts"]
            return cls(
                int(value["acquired"]),
                None if counts is None else {int(key): int(n) for key, n in counts.items()},
            )
        except (ValueError, LookupError, TypeError, AttributeError) as error:
            raise DecodeError(f"not a report of records in flight: {text[:100]!r}") from error


def entry_name(topic: str, index: int) -> str:
    return f"{PREFIX}{topic}.{index}"


def partition_named(name: str) -> tuple[str, int] | None:
    """Return the topic and the index in a name from `entry_name`, or None for any other name."""
    name_match = _RESOURCE_NAME_PATTERN.fullmatch(name)
    return None if name_match is None else (name_match[1], int(name_match[2]))
