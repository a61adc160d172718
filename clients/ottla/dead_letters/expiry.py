"""Finds out when retention can delete the record of a share group's letter that has no copy.

A letter never expires, but such a letter can be retried only while its topic has the record. The
letter stores the topic's retention. The current retention counts instead, if the user may read it.
"""

from dataclasses import dataclass

from ottla.client.admin import Admin
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.inspection.survey import topic_settings
from ottla.core.configs.config_spec import split_list
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import topic_name_fault, uuid_text
from ottla.core.text.positions import time_text
from ottla.dead_letters.failure import has_copy, read_failure


@dataclass(frozen=True, slots=True)
class Expiry:
    """What happens to a record, as text for people, and the time that this text names."""

    text: str
    timestamp_ms: int | None = None


@dataclass(frozen=True, slots=True)
class _Source:
    """The topic that has a name at present. None means that the user may not see the value."""

    exists: bool = True
    topic_id: str | None = None
    retention_ms: int | None = None


class Expiries:
    """Computes expiries, and looks up each topic once. Without `admin`, it reads only letters."""

    def __init__(self, admin: Admin | None = None) -> None:
        self._admin = admin
        self._sources: dict[str, _Source] = {}

    def of(self, letter: ConsumerRecord) -> Expiry | None:
        """Return the expiry of a letter's record, or None if the letter has a copy."""
        failure = read_failure(letter.headers)
        if not failure.is_share_group or has_copy(failure, letter.key, letter.value):
            return None
        topic = failure.topic or ""
        if topic not in self._sources:
            self._sources[topic] = self._look_up(topic)
        source = self._sources[topic]
        has_other_id = source.topic_id and failure.topic_id not in (None, source.topic_id)
        if not source.exists or has_other_id:
            return Expiry("not copied, and its topic is deleted")
        retention_ms = failure.retention_ms if source.retention_ms is None else source.retention_ms
        if retention_ms is None:
            return Expiry("not copied; it expires with the retention.ms of its topic")
        if retention_ms < 0:
            return Expiry("not copied; its topic does not delete records by age")
        if failure.retention_start_ms is None:  # The record has arrived before its letter.
            expiry_ms = letter.timestamp + retention_ms
            return Expiry(f"not copied; it expires around or before {_text(expiry_ms)}", expiry_ms)
        expiry_ms = failure.retention_start_ms + retention_ms
        return Expiry(f"not copied; it expires at {_text(expiry_ms)} at the earliest", expiry_ms)

    def _look_up(self, topic: str) -> _Source:
        if self._admin is None or topic_name_fault(topic):
            return _Source()
        try:
            topic_id = uuid_text(self._admin.cluster.topic(topic, wait_ms=0).topic_id)
        except ProtocolError as error:
            return _Source(exists=error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        names = ["cleanup.policy", "retention.ms"]
        settings = topic_settings(self._admin, [topic], names).get(topic)
        if settings is None:
            return _Source(topic_id=topic_id)
        deletes = "delete" in split_list(settings["cleanup.policy"])
        retention_ms = int(settings["retention.ms"]) if deletes else -1
        return _Source(topic_id=topic_id, retention_ms=retention_ms)


def _text(timestamp_ms: int) -> str:
    return time_text(timestamp_ms - timestamp_ms % 1_000)
