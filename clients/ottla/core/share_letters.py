"""The headers that a broker adds to the dead letter of a share group.

They follow the copied headers of the record, and `TOPIC` is the first of them. So only the headers
from the last `TOPIC` on describe the letter. Numbers are decimal text.

The first six are Kafka's (KIP-1191). Letters of Kafka, and of Ottla up to 0.9.0, lack the others.
"""

from enum import Enum
from typing import Final

TOPIC: Final = "__dlq.errors.topic"
PARTITION: Final = "__dlq.errors.partition"
OFFSET: Final = "__dlq.errors.offset"
GROUP: Final = "__dlq.errors.group"
DELIVERY_COUNT: Final = "__dlq.errors.delivery.count"
MESSAGE: Final = "__dlq.errors.message"

TOPIC_ID: Final = "__dlq.errors.topic.id"
"""The id of the record's topic, as Kafka prints it."""
COPY: Final = "__dlq.errors.copy"
"""The value of a `Copy`."""
TIMESTAMP: Final = "__dlq.errors.timestamp"
"""The record's timestamp in ms. It is absent if the broker could not read the record."""
RETENTION_START: Final = "__dlq.errors.retention.start"
"""In a letter without a copy: the time in ms from which the record's retention counts."""
RETENTION_MS: Final = "__dlq.errors.retention.ms"
"""In a letter without a copy: the retention of the record's topic at that time, or -1 for none."""


class Copy(Enum):
    """The parts of its record that a letter contains."""

    WHOLE = b"whole"
    WITHOUT_HEADERS = b"without-headers"
    NONE = b"none"
