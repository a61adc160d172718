"""How long a consumer has not fetched or committed a partition, as a broker reports it.

Kafka's protocol has no field for this. It is a read-only entry among the settings of the group,
which DescribeConfigs returns only if a request names it. Apache Kafka ignores the name.

    name    ottla.silence.["CLIENT ID", "HOST", "TOPIC", PARTITION]
    value   {"fetch_ms": 130000, "commit_ms": null, "assignment_ms": 400000}

A fetch names neither its group nor its member, so the member is identified by its client id and
host. A reader ignores further keys of the value.
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Final, NamedTuple

from ottla.core.errors import DecodeError

PREFIX: Final = "ottla.silence."
"""The start of the name of each such DescribeConfigs entry."""


class ConsumerPartitionKey(NamedTuple):
    """A client, and a partition that it should read."""

    client_id: str
    host: str
    topic: str
    partition: int

    @property
    def entry_name(self) -> str:
        return PREFIX + json.dumps(self)

    @classmethod
    def named(cls, name: str) -> ConsumerPartitionKey | None:
        """Parse an `entry_name`. Returns None for any other name."""
        try:
            fields = json.loads(name.removeprefix(PREFIX)) if name.startswith(PREFIX) else None
        except ValueError, RecursionError:
            return None
        match fields:
            case [str(client_id), str(host), str(topic), int(partition)]:
                return cls(client_id, host, topic, partition)
        return None


@dataclass(frozen=True, slots=True)
class ConsumerIdleTimes:
    """The times since a consumer's last fetch, commit and assignment, as one broker sees them."""

    fetch_ms: int
    """The client has not fetched the partition from this broker for at least this long."""
    commit_ms: int | None
    """The age of the group's last commit for the partition. None if there is no commit, or if this
    broker is not the group's coordinator."""
    assignment_ms: int | None = None
    """How long ago the assignment of a member of the group last changed. None if unknown."""

    @property
    def idle_since_assignment_ms(self) -> int:
        """The time without a fetch, counted from the member's last assignment at the earliest."""
        return (
            self.fetch_ms if self.assignment_ms is None else min(self.fetch_ms, self.assignment_ms)
        )

    def encode(self) -> str:
        return json.dumps(asdict(self))

    @classmethod
    def decode(cls, text: str) -> ConsumerIdleTimes:
        """Decode the result of `encode`. Raises DecodeError for other text."""
        try:
            value = json.loads(text)
            commit_ms = value["commit_ms"]
            assignment_ms = value.get("assignment_ms")
            return cls(
                int(value["fetch_ms"]),
                None if commit_ms is None else int(commit_ms),
                None if assignment_ms is None else int(assignment_ms),
            )
        except (ValueError, LookupError, TypeError) as error:
            raise DecodeError(f"not a report of a consumer's silence: {text[:100]!r}") from error
