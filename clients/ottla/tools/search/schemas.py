"""A cache of a schema registry's schemas (`Schemas`), and the class that fills it (`SchemaSource`).
The search for records uses the schemas to decode Avro and Protobuf.

By default the schemas are read from the topic in which Ottla, Confluent's registry and Karapace
store them. A reader then needs no address of a registry, and sends no request to one.
"""

from __future__ import annotations

import contextlib
import json
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.schemas import formats
from ottla.schemas.state import Content, RegistryState, Version
from ottla.tools.search.json_text import parse
from ottla.tools.search.shown import FormatError
from ottla.tools.search.topic_log import TopicLog
lazy from ottla.schemas.delegation import parse_codec

KEPT_BYTES_MAX: Final = 256 * 1024 * 1024
COMPILED_MAX: Final = 100
READ_SECONDS: Final = 3.0
"""How long a request of the console or the HTTP API loads schemas. The next request continues where
this one stopped.
"""

_ReferencedSchemaTexts = tuple[tuple[str, str], ...]
Decode = Callable[[bytes], str]
"""A function that turns a payload into JSON text, or raises FormatError."""


class TopicNotReadable(FormatError):
    """The client lacks the right to read the registry's topic."""


class LibraryNeeded(FormatError):
    """Decoding needs a library that is not installed."""


class _SchemaCompileIncomplete(FormatError):
    """Compiling a schema did not finish.

    It is retried after a pause that is as long as the failed attempt took.
    """

    retry_at = 0.0


class Schemas:
    """A cache that threads and users can share. A `SchemaSource` fills it for each user."""

    def __init__(self, topic: str = "_schemas") -> None:
        self.topic = topic
        self.changes = 0
        """A counter that grows whenever the schemas may have changed."""
        self._lock = threading.RLock()
        self._reset(b"")

    def _reset(self, log_id: bytes) -> None:
        self.changes += 1
        self.place = (log_id, 0)
        """The read position: the id of the log that the schemas come from, and the offset of the
        next record to read.
        """
        self._size_bytes = 0
        self._state = RegistryState()
        self._keyless_state = RegistryState()
        """Schemas from records without a valid key.

        A registry would ignore them, but they can still be used to decode records.
        """
        self._compiled: dict[tuple[str, str, _ReferencedSchemaTexts], Decode | FormatError] = {}
        """The compiled schemas, keyed by kind, text and referenced texts.

        The version is not used as the key, because the same version number can later refer to
        another schema.
        """
        self._referenced: dict[Content, _ReferencedSchemaTexts] = {}
        """The texts that each schema refers to. The cache is valid until the next change."""

    @property
    def is_full(self) -> bool:
        return self._size_bytes > KEPT_BYTES_MAX

    @contextlib.contextmanager
    def state(self) -> Iterator[RegistryState]:
        """Yield the registry's state, which does not change inside the block."""
        with self._lock:
            yield self._state

    def add(
        self,
        asked: tuple[bytes, int],
        log_id: bytes,
        records: Iterable[tuple[int, bytes | None, bytes | None]],
        next_offset: int,
    ) -> None:
        """Apply records of the registry's topic to the cache.

        `asked` is the value that `place` had when the caller requested the records. If `log_id`
        differs from the log that was read so far, all earlier schemas are dropped.
        """
        with self._lock:
            if asked[0] != self.place[0] or asked[1] > self.place[1]:
                return  # another thread has found a new log
            if log_id != self.place[0]:
                self._reset(log_id)
            for offset, key, value in records:
                if offset >= self.place[1]:
                    self._apply_record(value, key, offset)
            self.place = (log_id, max(next_offset, self.place[1]))

    def refresh(self, cluster: Cluster) -> bool:
        """Read the new schemas from the topic. Return whether all of them fitted into the cache.

        Raises FormatError if the topic does not exist, or if this client may not read it.
        """
        try:
            if failure := cluster.refresh([self.topic]).get(self.topic):
                raise failure
            log_id = str(cluster.topics[self.topic].topic_id).encode()
            return self._read(TopicLog(cluster, self.topic), log_id)
        except ProtocolError as error:
            if error.code is ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
                raise self.missing_topic_error() from None
            if error.code is ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise self.not_authorized_error() from None
            raise

    def missing_topic_error(self) -> FormatError:
        return FormatError(f"there is no topic '{self.topic}' with schemas; paste a schema")

    def not_authorized_error(self) -> FormatError:
        return TopicNotReadable(
            f"you need the right to read the schema's subject or topic '{self.topic}', "
            "or paste a schema"
        )

    def find(self, schema: int | str) -> list[Version]:
        """Return the versions that have this id or GUID."""
        with self._lock:
            if isinstance(schema, str):
                return self._state.with_guid(schema)
            return self._state.with_id(schema) or self._keyless_state.with_id(schema)

    def all_versions(self) -> list[Version]:
        with self._lock:
            return [*self._keyless_state.all_versions(), *self._state.all_versions()]

    def referenced_texts(self, content: Content) -> dict[str, str]:
        """Return the texts that a schema refers to. Raises LookupError if one is missing."""
        with self._lock:
            with contextlib.suppress(LookupError):
                return self._keyless_state.referenced_texts(content)
            return self._state.referenced_texts(content)

    def decoder(self, version: Version) -> Decode:
        """Return the decoding function of a schema. Raises FormatError if it cannot be used."""
        compiled, content = self._compiled, version.content
        with self._lock:
            if len(self._referenced) > COMPILED_MAX:
                self._referenced.clear()
            if content not in self._referenced:
                try:
                    self._referenced[content] = tuple(self.referenced_texts(content).items())
                except LookupError as error:
                    raise FormatError(f"schema {version.id} cannot be used: {error}") from None
            key = (content.kind, content.text, self._referenced[content])
        codec = compiled.get(key)
        if codec is None or (
            isinstance(codec, _SchemaCompileIncomplete) and time.monotonic() >= codec.retry_at
        ):
            began = time.monotonic()
            try:
                codec = _compile(content, dict(key[2]))
            except formats.Undecided as error:
                codec = _SchemaCompileIncomplete(str(error))
                codec.retry_at = began + 2 * (time.monotonic() - began)
            except formats.InvalidSchema as error:
                error_type = (
                    LibraryNeeded if isinstance(error, formats.MissingLibrary) else FormatError
                )
                codec = error_type(str(error))
            with self._lock:
                compiled[key] = codec
                if len(compiled) > COMPILED_MAX:
                    del compiled[next(iter(compiled))]
        if isinstance(codec, FormatError):
            # Raise a new error, since the cached error would collect tracebacks.
            raise type(codec)(f"schema {version.id} cannot be used: {codec}")
        return codec

    def _read(self, log: TopicLog, log_id: bytes) -> bool:
        offsets = log.ranges([0])[0]
        with self._lock:
            if log_id != self.place[0] or not offsets:
                self._reset(log_id)
        # Fetch the last record even if it is cached. Users share this cache, and the fetch makes
        # the broker check that this user may read the topic.
        start = max(offsets.start, min(self.place[1], offsets.stop - 1))
        for record in log.read(0, range(start, offsets.stop)):
            self.add(
                (log_id, 0), log_id, [(record.offset, record.key, record.value)], record.offset + 1
            )
            if self.is_full:
                break
        return not self.is_full

    def _apply_record(self, value: bytes | None, key: bytes | None = None, offset: int = 0) -> None:
        """Apply one record of the registry's topic, unless the cache is full."""
        if self.is_full:
            return
        self.changes += 1
        self._size_bytes += len(value or b"") + 500
        # `replay` returns a reason if it skips the record. Then try a key built from the value.
        if self._state.replay(offset, key, value) is not None and value:
            self._keyless_state.replay(offset, schema_key(parse(value)), value)
        self._referenced.clear()


class SchemaSource:
    """Loads schemas for one user. This class reads their topic with the user's client."""

    def __init__(self, cluster: Cluster | None) -> None:
        self._cluster = cluster

    def refresh(self, schemas: Schemas) -> bool:
        """Add the new schemas, and return whether all of them were loaded.

        Raises FormatError if there are none for this user, and OttlaError if they cannot be read at
        the moment.
        """
        if self._cluster is None:
            raise schemas.not_authorized_error()
        return schemas.refresh(self._cluster)

    def readable(self, versions: Sequence[Version]) -> Version | None:
        """Return one of `versions` that the user may read, or None."""
        return versions[0]

    def unknown(self, schemas: Schemas, schema: int | str) -> str:
        """Return why `refresh` has not added the schema with this id or GUID."""
        return f"topic '{schemas.topic}' has no schema with id {schema}"


def schema_key(value: object) -> bytes | None:
    """Return the key that belongs to the value of a record of the registry's topic."""
    match value:
        case {"subject": str(subject), "version": int(version)}:
            key = {"keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1}
            return json.dumps(key, separators=(",", ":")).encode()
    return None


def _compile(content: Content, referenced: dict[str, str]) -> Decode:
    schema = parse_codec(content.kind, content.text, referenced)

    def decode_payload(payload: bytes) -> str:
        try:
            return schema.decode(payload)
        except formats.InvalidValue as error:
            start = "" if content.kind == "AVRO" else "the value does not fit its schema: "
            raise FormatError(f"{start}{error}") from None

    return decode_payload
