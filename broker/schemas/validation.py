"""Rejects produced batches that violate their topic's schema rules (`LogConfig.schema_rules`).

A rule applies to one *part* of the records, "key" or "value". There are two checks:

1. Each part must carry the id of a schema that is registered under the topic's subject. This check
   needs only the registry's state. It runs on the event loop, and reports its progress to a `Pace`,
   which pauses long work so that other tasks can run.
2. If the rule has `is_full`, the content must also match that schema. Another process decodes it
   (validation_worker.py).

This broker's copy of the registry may lack a schema that another broker has just registered. Before
it rejects an id, the validator therefore waits until the copy has caught up.
"""

from __future__ import annotations

import json
import re
import threading
from collections.abc import Mapping
from typing import Final, Protocol

from broker.schemas.refusal_log import RefusalLog
from broker.schemas.validation_pattern import (
    BYTES_PER_REGEX_MATCH,
    compile_same_id_pattern,
    match_schema_ids,
)
from broker.schemas.validation_records import (
    SCHEMAS_PER_BATCH_MAX,
    SchemaId,
    iter_schema_frames,
    read_schema_ids,
)
from broker.schemas.validation_worker import (
    REPORTED_RECORD_ERRORS_MAX,
    BatchValidationJob,
    RejectedRecords,
    ValidationProcessClient,
)
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError, RecordsRefused
from ottla.record.batch import ATTRIBUTES_POSITION, COMPRESSION_MASK, HEADER_SIZE, BatchHeader
from ottla.record.compression import Buffer, Compression, TooLarge
from ottla.schemas.state import Content, RegistryState, Version
from storage.config import LogConfig, SchemaRule
from storage.log.message_rules import (
    PreparedBatch,
    decompressed_bytes_max,
    prepare,
    too_large_error,
)
from storage.process.slicing import BriefPace, Pace, WorkTooLong, wait
from storage.process.threads import decompressed_records

_CACHED_IDS_MAX: Final = 20_000
"""How many accepted schema ids the broker caches. At the limit, the cache is cleared."""
_CHARACTERS_PER_STEP: Final = 32
"""How many characters of a schema's text count as one unit of work for a `Pace`."""


class Registry(Protocol):
    """This broker's copy of the schema registry."""

    @property
    def state(self) -> RegistryState: ...

    async def catch_up(self) -> object:
        """Wait until `state` has every acknowledged change. Raises ProtocolError."""
        ...


class SchemaValidator:
    """Checks batches against the schema rules of their topics.

    Each broker creates one validator when the first batch needs it.
    """

    def __init__(self, registry: Registry) -> None:
        self._registry = registry
        self._accepted: dict[tuple[str, str, str, SchemaId], tuple[Version, str]] = {}
        """A cache of accepted schema versions, by topic, part, subject name strategy and schema id.

        Each value is the version and the subject name under which it was accepted. It is valid
        while the registry's state contains the same version object, and the name is still the
        version's subject or an alias of that subject.
        """
        self._id_patterns: dict[str, re.Pattern[bytes] | None] = {}
        """The regular expressions that extract schema ids (validation_pattern.py), by part.

        An entry is None while a thread compiles it.
        """
        self.worker = ValidationProcessClient()
        self.refusals = RefusalLog()

    def accepts_on_fast_path(self, topic: str, batch: memoryview, config: LogConfig) -> bool:
        """Return whether this is a small, uncompressed batch whose ids were accepted before.

        This shortcut saves a third of the cost of `prepare`. The caller need not have checked the
        batch's format.
        """
        if (
            not HEADER_SIZE < len(batch) <= BYTES_PER_REGEX_MATCH
            or batch[ATTRIBUTES_POSITION + 1] & COMPRESSION_MASK
        ):
            return False
        for rule in config.schema_rules:
            pattern = None if rule.is_full else self._id_patterns.get(rule.part)
            matched = pattern and pattern.match(batch, HEADER_SIZE)
            if not matched or matched.end() != len(batch):
                return False
            schema_id = int.from_bytes(matched[1])
            if not self._cached_version((topic, rule.part, rule.strategy, schema_id)):
                return False
        return True

    def prepare(
        self,
        topic: str,
        batch: memoryview,
        prepared: PreparedBatch | None,
        config: LogConfig,
        timestamp_ms: int,
        pace: Pace | None,
    ) -> PreparedBatch:
        """Check a batch against the topic's schema rules.

        Returns the prepared batch. If the batch is rejected, the result's `outcome` is the error.
        If `pace` is None, the check cannot pause, and raises WorkTooLong unless it finishes
        quickly.

        The error is returned and not raised, because the log first checks for duplicates. A
        producer's retry of a stored batch thus succeeds even if the schema was deleted in between.
        NOT_ENOUGH_REPLICAS means that the check could not run. That code is used because all
        clients retry it, and know that nothing was appended.
        """
        if pace is None:
            if any(rule.is_full for rule in config.schema_rules):
                raise WorkTooLong
            # A `BriefPace` raises WorkTooLong where another `Pace` would pause.
            pace = BriefPace()
        prepared = prepared or prepare(batch, config, timestamp_ms, pace)
        if isinstance(prepared.outcome, ProtocolError):
            return prepared
        header, packed = prepared.header, prepared.outcome[HEADER_SIZE:]
        try:
            for rule in config.schema_rules:
                self._check(topic, rule, header, packed, decompressed_bytes_max(config), pace)
        except TooLarge as error:
            return PreparedBatch(header, too_large_error(error))
        except DecodeError as error:
            return PreparedBatch(header, ProtocolError(ErrorCode.INVALID_RECORD, str(error)))
        except ProtocolError as error:
            error.__context__ = None  # the chained exception may keep the records in memory
            return PreparedBatch(header, error.with_traceback(None))
        return prepared

    def _check(
        self,
        topic: str,
        rule: SchemaRule,
        header: BatchHeader,
        packed: memoryview,
        bytes_max: int,
        pace: Pace,
    ) -> None:
        """Check one rule, and raise an error if the batch violates it.

        `packed` contains the batch's records, which may be compressed. `bytes_max` limits their
        decompressed size.
        """
        codec, count = header.compression, header.record_count
        if codec is Compression.NONE:
            schema_ids = self._read_schema_ids(packed, count, rule.part, pace)
        else:
            with decompressed_records(packed, codec, bytes_max, pace) as data:
                schema_ids = self._read_schema_ids(data, count, rule.part, pace)
        versions = {
            schema_id: self._accepted_version(topic, rule, schema_id, pace)
            for schema_id in schema_ids
        }
        if not all(versions.values()):
            if isinstance(pace, BriefPace):
                raise WorkTooLong
            if any(
                schema_id is not None and version is None for schema_id, version in versions.items()
            ):
                self._catch_up()
                versions = {
                    schema_id: self._accepted_version(topic, rule, schema_id, pace)
                    for schema_id in schema_ids
                }
            if refused := [schema_id for schema_id, version in versions.items() if version is None]:
                reasons = {
                    schema_id: self._refusal_reason(topic, rule, schema_id, pace)
                    for schema_id in refused
                }
                raise _records_refused_error(
                    _find_refused_records(header, packed, bytes_max, rule, reasons, pace), header
                )
        if rule.is_full and versions:
            state = self._registry.state
            try:
                schemas = {
                    schema_id: (version.content, state.referenced_texts(version.content))
                    for schema_id, version in versions.items()
                    if version is not None
                }
            except LookupError as error:
                raise DecodeError(f"a {rule.part} names an incomplete schema: {error}") from None
            job = BatchValidationJob(rule.part, bytes(packed), codec, bytes_max, count, schemas)
            # `wait` suspends this check until the coroutine ends. `faults[0]` counts refused
            # records.
            faults = wait(self.worker.check(job))
            if faults[0]:
                raise _records_refused_error(faults, header)

    def _read_schema_ids(self, data: Buffer, count: int, part: str, pace: Pace) -> set[SchemaId]:
        """Return the records' schema ids.

        A loop reads them if the faster pattern is not compiled yet, or does not match.
        """
        if part not in self._id_patterns:
            self._id_patterns[part] = None
            threading.Thread(
                target=lambda: self._id_patterns.update({part: compile_same_id_pattern(part)}),
                daemon=True,
            ).start()
        pattern = self._id_patterns[part]
        schema_ids = pattern and match_schema_ids(
            pattern, data, count, pace.step, SCHEMAS_PER_BATCH_MAX
        )
        return schema_ids or read_schema_ids(data, count, part, pace.step)

    def _catch_up(self) -> None:
        try:
            wait(self._registry.catch_up())
        except ProtocolError as error:
            raise ProtocolError(
                ErrorCode.NOT_ENOUGH_REPLICAS,
                f"the topic demands a schema, but the broker cannot read the registry: {error}",
            ) from None

    def _accepted_version(
        self, topic: str, rule: SchemaRule, schema_id: SchemaId, pace: Pace
    ) -> Version | None:
        """Return the version of the topic's subject that has this id or GUID, or None."""
        key = (topic, rule.part, rule.strategy, schema_id)
        if cached := self._cached_version(key):
            return cached
        versions = [
            version for version in self._versions_with_id(schema_id, pace) if not version.deleted
        ]
        version_and_subject = self._first_accepted_version(versions, topic, rule, pace)
        if version_and_subject is None:
            return None
        if len(self._accepted) >= _CACHED_IDS_MAX:
            self._accepted.clear()
        self._accepted[key] = version_and_subject
        return version_and_subject[0]

    def _first_accepted_version(
        self, versions: list[Version], topic: str, rule: SchemaRule, pace: Pace
    ) -> tuple[Version, str] | None:
        """Return the first version that the topic accepts, and the subject name that serializers
        use.

        If a subject has become an alias of another subject, its own versions are still accepted,
        because running producers have cached their ids.
        """
        for version in versions:
            if _subject_fits_topic(version.subject, version.content, topic, rule, pace):
                return version, version.subject
        state, by_subject = self._registry.state, {version.subject: version for version in versions}
        for name in [*filter(None, state.configs)] if versions else ():
            pace.step(1)
            target = by_subject.get(state.alias_target(name) or "")
            if target and _subject_fits_topic(name, target.content, topic, rule, pace):
                return target, name
        return None

    def _cached_version(self, key: tuple[str, str, str, SchemaId]) -> Version | None:
        """Return the version that was accepted for `key`, or None if there is none or the registry
        has changed it.
        """
        if (entry := self._accepted.get(key)) is None:
            return None
        (cached, name), state = entry, self._registry.state
        if name != cached.subject and state.alias_target(name) != cached.subject:
            return None
        return cached if state.version(cached.subject, cached.version) is cached else None

    def _versions_with_id(self, schema_id: SchemaId, pace: Pace) -> list[Version]:
        """Return all versions with this id or GUID, including deleted ones."""
        if schema_id is None:
            return []
        state = self._registry.state
        versions = (
            state.with_id(schema_id) if isinstance(schema_id, int) else state.with_guid(schema_id)
        )
        if versions:  # an alias may lead to the same schema in another context
            same_content = (
                version
                for version in state.with_content(versions[0].content)
                if version.id == schema_id
            )
            distinct = {
                (version.subject, version.version): version
                for version in (*versions, *same_content)
            }
            versions = list(distinct.values())
        pace.step(1 + len(versions))
        return versions

    def _refusal_reason(self, topic: str, rule: SchemaRule, schema_id: SchemaId, pace: Pace) -> str:
        """Return why a schema is refused.

        The text mentions only the topic's subject, because the producer may lack the permission to
        see other subjects.
        """
        subject = {
            "TopicNameStrategy": f"the subject '{topic}-{rule.part}'",
            "RecordNameStrategy": "the subject with the name of its record type",
            "TopicRecordNameStrategy": f"the subject '{topic}-' and the name of its record type",
        }[rule.strategy]
        if schema_id is None:
            return (
                f"the {rule.part} names no schema, but the topic demands one of {subject}; write "
                "it with a serializer for a schema registry, or name the subject in 'ottla "
                "produce', the console or the HTTP API"
            )
        is_deleted = (
            self._first_accepted_version(self._versions_with_id(schema_id, pace), topic, rule, pace)
            is not None
        )
        return (
            f"the {rule.part} names schema {schema_id}, which is "
            f"{'deleted from' if is_deleted else 'not registered for'} {subject}; register it "
            "there, in this cluster's registry"
        )


def _subject_fits_topic(
    name: str, content: Content, topic: str, rule: SchemaRule, pace: Pace
) -> bool:
    """Return whether the rule's subject name strategy gives the subject `name` for this topic and
    schema.
    """
    if rule.strategy == "TopicNameStrategy":
        return name == f"{topic}-{rule.part}"
    prefix = f"{topic}-" if rule.strategy == "TopicRecordNameStrategy" else ""
    if not name.startswith(prefix):
        return False
    pace.step(len(content.text) // _CHARACTERS_PER_STEP)
    return _has_record_type_name(content, name.removeprefix(prefix))


def _has_record_type_name(content: Content, name: str) -> bool:
    """Return whether serializers may call the schema's record type `name`. No parser is loaded."""
    if content.kind == "PROTOBUF":
        # The name may be that of any message, also of a nested one.
        package = re.search(r"(?:^|;)[ \t]*package\s+([\w.]+)\s*;", content.text, re.MULTILINE)
        prefix = f"{package[1]}." if package else ""
        messages = set(re.findall(r"\bmessage\s+(\w+)", content.text))
        return name.startswith(prefix) and messages.issuperset(name[len(prefix) :].split("."))
    try:
        root = json.loads(content.text)
    except ValueError, RecursionError:
        return False
    if not isinstance(root, dict):
        return bool(name == root)  # a primitive type of Avro
    if content.kind == "JSON":
        return name == root.get("title")
    type_name = str(root.get("name", root.get("type")))
    namespace = root.get("namespace")
    return name == (f"{namespace}.{type_name}" if namespace and "." not in type_name else type_name)


def _find_refused_records(
    header: BatchHeader,
    packed: memoryview,
    bytes_max: int,
    rule: SchemaRule,
    reasons: Mapping[SchemaId, str],
    pace: Pace,
) -> RejectedRecords:
    """Find the records whose schema id is in `reasons`.

    Returns their number, and the index and reason of the first REPORTED_RECORD_ERRORS_MAX of them.
    """
    count, faults = 0, []
    with decompressed_records(packed, header.compression, bytes_max, pace) as data:
        for index, framed in iter_schema_frames(data, header.record_count, rule.part, pace.step):
            if (reason := reasons.get(framed and framed.schema)) is not None:
                count += 1
                if count <= REPORTED_RECORD_ERRORS_MAX:
                    faults.append((index, reason))
    return count, faults


def _records_refused_error(
    count_and_faults: RejectedRecords, header: BatchHeader
) -> RecordsRefused:
    count, faults = count_and_faults
    index, fault = faults[0]
    return RecordsRefused(
        ErrorCode.INVALID_RECORD,
        f"{count} of {header.record_count} records were refused; record {index}: {fault}",
        tuple(faults),
    )
