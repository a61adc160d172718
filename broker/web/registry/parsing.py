"""Parses the schema registry's schemas, and caches the parsed schemas and their digests."""

from __future__ import annotations

import hashlib
import threading
from collections import OrderedDict
from typing import Final, NamedTuple

from broker.web.registry.errors import INCONCLUSIVE_ERRORS
from ottla.schemas import formats
from ottla.schemas.formats import InvalidSchema, Schema
from ottla.schemas.protobuf_repair import compact
from ottla.schemas.state import Content, RegistryState

CACHE_CHARACTERS_MAX: Final = 6_000_000
CACHE_ENTRY_CHARACTERS_MIN: Final = 5_000
"""The smallest size that a parsed schema counts as in the cache."""
CACHED_DIGESTS_MAX: Final = 50_000


class SchemaSourceText(NamedTuple):
    """All that a parser needs. It does not depend on the state of the registry."""

    kind: str
    text: str
    references: tuple[tuple[str, str], ...]
    fault: str = ""
    """Why the references are missing, or empty if they are complete."""


class SchemaIdentity(NamedTuple):
    digest: bytes
    """A digest that is equal for all spellings of the same schema with its references."""
    is_canonical: bool
    """Whether this registry would store the text as it is."""


def source_of(state: RegistryState, content: Content) -> SchemaSourceText:
    """Return the schema's text together with the texts of the schemas that it refers to."""
    try:
        texts = state.referenced_texts(content, formats.REFERENCES_MAX)
    except LookupError as error:
        return SchemaSourceText(content.kind, content.text, (), str(error))
    return SchemaSourceText(content.kind, content.text, tuple(texts.items()))


def _digest(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="surrogatepass")).digest()


class Parser:
    """Parses schemas, and caches the results. Threads may share a parser."""

    def __init__(self) -> None:
        self._parsed: _LruCache[Schema] = _LruCache(CACHE_CHARACTERS_MAX)
        self._digests: _LruCache[SchemaIdentity] = _LruCache(CACHED_DIGESTS_MAX)

    def parse(self, source: SchemaSourceText) -> Schema:
        """Return the parsed schema. Raises InvalidSchema."""
        if source.fault:
            raise InvalidSchema(source.fault)
        if (schema := self._parsed.get(source)) is None:
            schema = formats.parse(source.kind, source.text, dict(source.references))
            size = len(source.text) + sum(len(text) for _, text in source.references)
            self._parsed.put(source, schema, max(size, CACHE_ENTRY_CHARACTERS_MIN))
        return schema

    def identity(self, source: SchemaSourceText) -> SchemaIdentity:
        """Return the identity of a schema. A text that no parser accepts is identified by the text
        itself.

        Raises one of the errors in `INCONCLUSIVE_ERRORS`.
        """
        if (identity := self._digests.get(source)) is None:
            references = sorted(source.references)
            try:
                schema = self.parse(source)
                text, is_canonical = schema.identity(), schema.text() == source.text
                references = [] if source.kind == "AVRO" else references
            except INCONCLUSIVE_ERRORS:
                raise
            except InvalidSchema:
                text = compact(source.text) if source.kind == "PROTOBUF" else source.text.strip()
                is_canonical = False
            identity = SchemaIdentity(_digest(repr((text, references))), is_canonical)
            # The cache key holds the schema's text, even after the schema is permanently deleted. A
            # long text therefore counts as several entries.
            self._digests.put(source, identity, 1 + len(source.text) // 2_000)
        return identity


class _LruCache[T]:
    """Drops the least recently used values while the sum of the sizes exceeds a limit."""

    def __init__(self, size_max: int) -> None:
        self._free_size = size_max
        self._entries: OrderedDict[object, tuple[T, int]] = OrderedDict()
        self._lock = threading.Lock()

    def get(self, key: object) -> T | None:
        with self._lock:
            if (entry := self._entries.get(key)) is None:
                return None
            self._entries.move_to_end(key)
            return entry[0]

    def put(self, key: object, value: T, size: int) -> None:
        with self._lock:
            if key not in self._entries:
                self._entries[key] = value, size
                self._free_size -= size
            while self._free_size < 0:
                self._free_size += self._entries.popitem(last=False)[1][1]
