"""How Kafka's requests name deleted topics, which Kafka itself does not have.

A deleted topic has the name ``NAME/ID``. No topic can have it, since "/" is illegal in names.

    DescribeConfigs of the topic `LISTING`      one entry for each topic that can be undeleted
    CreateTopics with the setting `UNDELETE`    undeletes the topic whose id is the value
    DeleteTopics of ``NAME/ID``                 purges a deleted topic
"""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import Any, Final

from ottla.core.errors import DecodeError
from ottla.core.identifiers import Uuid, uuid_from_text, uuid_text

LISTING: Final = "/deleted"
UNDELETE: Final = "ottla.undelete.topic.id"


@dataclass(frozen=True, slots=True)
class UndeletableTopic:
    """A deleted topic that can be undeleted until `until_timestamp_ms`, unless it is erased."""

    name: str
    topic_id: Uuid
    partition_count: int
    deleted_timestamp_ms: int
    until_timestamp_ms: int
    erased_partition_count: int = 0
    """How many partitions no broker has any longer, usually because disks filled."""

    @property
    def is_erased(self) -> bool:
        """Whether all partitions are erased, so that the cluster refuses an undeletion."""
        return self.erased_partition_count == self.partition_count

    def as_json(self) -> dict[str, Any]:
        return {**asdict(self), "topic_id": uuid_text(self.topic_id)}

    def encode(self) -> str:
        return json.dumps(self.as_json(), separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> UndeletableTopic:
        """Parse the result of `encode`, ignoring unknown fields. Raises DecodeError."""
        try:
            values = json.loads(text)
            return cls(
                str(values["name"]),
                uuid_from_text(values["topic_id"]),
                int(values["partition_count"]),
                int(values["deleted_timestamp_ms"]),
                int(values["until_timestamp_ms"]),
                int(values.get("erased_partition_count", 0)),
            )
        except (KeyError, TypeError, ValueError) as error:
            raise DecodeError(f"not the description of a deleted topic: {error!r}") from error


def is_deleted_name(name: str) -> bool:
    return "/" in name


def deleted_name(name: str, topic_id: Uuid) -> str:
    """Return the name under which requests refer to a deleted topic."""
    return f"{name}/{uuid_text(topic_id)}"


def parse_deleted_name(text: str) -> tuple[str, Uuid] | None:
    """Return (name, topic id), or None if `text` is not the name of a deleted topic."""
    name, separator, topic_id = text.partition("/")
    try:
        return (name, uuid_from_text(topic_id)) if separator else None
    except ValueError:
        return None
