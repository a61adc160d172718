"""The state of a schema registry, and the records of the topic `_schemas` that change it.

Keys and values are JSON, as Confluent's registry and Karapace write them:

    keytype         rest of the key    value (none: remove what the key names)
    SCHEMA          subject, version   id, schema, schemaType, references, deleted, guid, …
    CONFIG          subject or null    compatibilityLevel, normalize, …
    MODE            subject or null    mode
    DELETE_SUBJECT  subject            version: all versions up to it are soft-deleted
    CLEAR_SUBJECT   subject or null    the soft-deleted versions are removed
    NOOP                               lastId (only Ottla writes a value)

`lastId` is the highest schema id ever used. Compaction removes the records of a permanently deleted
schema, so without `lastId` its id could be assigned again. This module parses no schema: a stored
schema is served even if no parser here accepts it.
"""

from __future__ import annotations

import hashlib
import json
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

ID_MAX: Final = 2**31 - 1
"""The highest id and the highest version, inclusive."""
SKIPPED_KEPT_MAX: Final = 100
DEFAULT_CONTEXT: Final = "."
ALL_CONTEXTS: Final = ":.__GLOBAL:"
"""Confluent's name for the settings that apply if nothing else is set."""
LAST_ID_KEY: Final = b'{"keytype":"NOOP","magic":0}'
_TOMBSTONE_VALUES: Final = (b"", b"null", b'""', b"{}")
"""The values that remove an entry. Karapace writes an empty value instead of a null."""


class Record(NamedTuple):
    key: bytes | None
    value: bytes | None


class Reference(NamedTuple):
    name: str
    subject: str
    """The full name of the subject. A name without a context is in the default context."""
    version: int


class InvalidRecord(ValueError):
    """A record of `_schemas` cannot be parsed."""


@dataclass(frozen=True, slots=True)
class Content:
    """The schema that an id refers to.

    `metadata` and `rule_set` are JSON objects, kept as given.
    """

    kind: str
    """AVRO, JSON or PROTOBUF, or the type of another registry's plug-in."""
    text: str
    references: tuple[Reference, ...] = ()
    metadata: Mapping[str, Any] | None = field(default=None, hash=False)
    rule_set: Mapping[str, Any] | None = field(default=None, hash=False)


@dataclass(frozen=True, slots=True)
class Version:
    """One registered version of a subject."""

    subject: str
    version: int
    id: int
    guid: str
    content: Content
    deleted: bool = False
    """Whether the version is soft-deleted. Its id then still resolves."""
    timestamp_ms: int | None = None


class Change(NamedTuple):
    """A parsed record.

    `subject` is None for the whole registry, and `value` is None for a removal.
    """

    keytype: str
    subject: str | None
    version: int | None
    value: dict[str, Any] | None


def parse_record(key: bytes | None, value: bytes | None) -> Change:
    """Parse a record of `_schemas`. Raises InvalidRecord."""
    if not key and not value:
        return Change("NOOP", None, None, None)
    key_fields = _parse_json_object(key or b"", "key")
    keytype = _typed_field(key_fields, "keytype", str)
    subject = _typed_field(key_fields, "subject", str | None)
    version = _number_field(key_fields, "version") if keytype == "SCHEMA" else None
    if subject is None and keytype in ("SCHEMA", "DELETE_SUBJECT"):
        raise InvalidRecord("the key lacks 'subject'")
    body = (
        None if value is None or value in _TOMBSTONE_VALUES else _parse_json_object(value, "value")
    )
    return Change(keytype, subject, version, body)


def context_of(subject: str) -> str:
    """Return the context of a subject.

    For example, Confluent's subject `:.sales:orders` is in the context `.sales`, which has its own
    ids.
    """
    return subject[1:].partition(":")[0] if subject.startswith(":.") else DEFAULT_CONTEXT


def is_context(name: str) -> bool:
    """Return whether the name refers to a context itself, as `:.sales:` does.

    A context can have a config and a mode.
    """
    return name == f":{context_of(name)}:"


def full_name(name: str, parent: str) -> str:
    """Return the full name of `name`, which is a reference or an alias in the subject `parent`."""
    return (name if name.startswith(":.") else f":{context_of(parent)}:{name}").removeprefix(":.:")


def references_of(version: Version) -> list[dict[str, Any]]:
    """Return the references of a version as JSON.

    A reference from another context into the default context names the default context explicitly.
    """
    references = [reference._asdict() for reference in version.content.references]
    for reference in references:
        if full_name(reference["subject"], version.subject) != reference["subject"]:
            reference["subject"] = ":.:" + reference["subject"]
    return references


def scopes_of(subject: str | None) -> list[str | None]:
    """Return the keys of the configs and modes that apply to a subject, most specific first."""
    if subject == ALL_CONTEXTS:
        return [subject]
    context = context_of(subject or "")
    return [subject, None if context == DEFAULT_CONTEXT else f":{context}:", None, ALL_CONTEXTS]


_VersionsByKey = dict[tuple[str, int], Version]
"""Versions by subject and version number, in the order of the log."""


class RegistryState:
    """The state of a schema registry, which only `replay` changes.

    The `…_records` methods build the records that a change appends.
    """

    def __init__(self) -> None:
        self.subjects: dict[str, dict[int, Version]] = {}
        """The versions of each subject, in no order and including soft-deleted versions.

        No subject is empty.
        """
        self.configs: dict[str | None, dict[str, Any]] = {}
        """The config of each subject as it is stored, such as {"compatibilityLevel": "FULL"}. The
        key None stands for the whole registry.
        """
        self.modes: dict[str | None, str] = {}
        self.last_id = 0
        """The highest id that was ever used."""
        self.skipped: dict[int, str] = {}
        """The reasons why the first SKIPPED_KEPT_MAX invalid records were skipped, by offset."""
        self.skipped_count = 0
        self._by_id: dict[int, _VersionsByKey] = {}
        self._by_guid: dict[str, _VersionsByKey] = {}
        self._by_content: dict[Content, _VersionsByKey] = {}
        self._referrers: dict[tuple[str, int], _VersionsByKey] = {}
        self._key_spellings: dict[bytes, list[bytes]] = {}
        """For each key as Ottla writes it, the equivalent keys in the log whose JSON has other
        bytes.

        Compaction compares the bytes of keys, so an update or a deletion must use the existing
        spellings.
        """

    # ---- reading

    def versions(self, subject: str, *, deleted: bool = False) -> list[Version]:
        """Return a subject's versions in ascending order.

        With `deleted`, the result includes soft-deleted versions.
        """
        by_number = self.subjects.get(subject, {})
        return [by_number[n] for n in sorted(by_number) if deleted or not by_number[n].deleted]

    def version(self, subject: str, version: int) -> Version | None:
        """Return one version of a subject, even if it is soft-deleted, or None.

        The version -1 is the latest version that is not deleted.
        """
        if version == -1:
            return next(reversed(self.versions(subject)), None)
        return self.subjects.get(subject, {}).get(version)

    def alias_target(self, subject: str) -> str | None:
        """Return the subject of which `subject` is an alias, or None if it is not an alias."""
        alias = self.configs.get(subject, {}).get("alias")
        target = full_name(alias, subject) if alias and isinstance(alias, str) else subject
        return None if target == subject else target

    def with_id(self, schema_id: int, context: str = DEFAULT_CONTEXT) -> list[Version]:
        """Return the versions that have this id, including soft-deleted versions.

        If `context` lacks the id, the versions are from another context that has the id.
        """
        versions = [*self._by_id.get(schema_id, {}).values()]
        contexts = [context_of(version.subject) for version in versions]
        if versions and context not in contexts:
            context = min(contexts)
        return [
            version
            for version, version_context in zip(versions, contexts, strict=True)
            if version_context == context
        ]

    def with_guid(self, guid: str) -> list[Version]:
        return [*self._by_guid.get(guid.lower(), {}).values()]

    def with_content(self, content: Content) -> list[Version]:
        """Return the versions of all subjects whose text and other fields equal `content`."""
        return [*self._by_content.get(content, {}).values()]

    def referrers(self, subject: str, version: int) -> list[Version]:
        """Return the versions that refer to the given version, including soft-deleted versions."""
        return [*self._referrers.get((subject, version), {}).values()]

    def all_versions(self) -> Iterator[Version]:
        for versions in self.subjects.values():
            yield from versions.values()

    def referenced_texts(self, content: Content, most: int = 1_000) -> dict[str, str]:
        """Return the texts that `content` refers to, by name.

        Each text follows the texts that it uses.

        Raises LookupError if a reference does not exist, if references form a cycle, or if there
        are more than `most` references.
        """
        texts: dict[str, str] = {}
        done: set[Reference] = set()
        # A depth-first search: `path` has the references that are being visited, with their texts.
        path: dict[Reference, str] = {}
        pending = [iter(content.references)]
        while pending:
            reference = next(pending[-1], None)
            if reference is None:
                pending.pop()
                if path:
                    reference, text = path.popitem()
                    texts.setdefault(reference.name, text)
                    done.add(reference)
            elif reference not in done:
                target = self.version(reference.subject, reference.version)
                what = f"version {reference.version} of subject '{reference.subject}'"
                if target is None:
                    raise LookupError(f"the reference '{reference.name}' needs {what}")
                if reference in path:
                    raise LookupError(f"{what} refers to itself through its references")
                if len(done) + len(path) >= most:
                    raise LookupError(f"the schema has more than {most} references in all")
                path[reference] = target.content.text
                pending.append(iter(target.content.references))
        return texts

    def next_version(self, subject: str) -> int:
        return max(self.subjects.get(subject, ()), default=0) + 1

    def guid_for(self, content: Content) -> str:
        if same_content := self.with_content(content):
            return same_content[0].guid
        guid = _compute_guid(content)
        # The same text can be a schema in two formats. The second one gets a GUID that includes its
        # format.
        return _compute_guid(content, content.kind) if guid in self._by_guid else guid

    # ---- building records

    def version_records(self, version: Version) -> list[Record]:
        """Return the records that register a version."""
        content = version.content
        references = [reference._asdict() for reference in content.references]
        if references and not _has_qualified_references(version.guid, content):
            references = references_of(version)
        value = {
            "subject": version.subject,
            "version": version.version,
            "id": version.id,
            "guid": version.guid,
            "schemaType": None if content.kind == "AVRO" else content.kind,
            "references": references or None,
            "metadata": content.metadata,
            "ruleSet": content.rule_set,
            "schema": content.text,
            "ts": version.timestamp_ms,
            "deleted": version.deleted,
        }
        return self._build_records("SCHEMA", version.subject, version.version, value)

    def soft_delete_records(self, version: Version) -> list[Record]:
        return self.version_records(replace(version, deleted=True))

    def soft_delete_subject_records(self, subject: str) -> list[Record]:
        value = {"subject": subject, "version": self.next_version(subject) - 1}
        return self._build_records("DELETE_SUBJECT", subject, None, value)

    def hard_delete_records(self, *versions: Version) -> list[Record]:
        """Return the records that delete versions permanently.

        A subject's config and mode stay, and must be removed with their own records.
        """
        records = [Record(LAST_ID_KEY, _json_bytes({"lastId": self.last_id}))]
        for version in versions:
            records += self._build_records("SCHEMA", version.subject, version.version, None)
        return records

    def config_records(self, subject: str | None, config: Mapping[str, Any] | None) -> list[Record]:
        """Return the records that replace the whole config, or remove it if `config` is None.

        Karapace needs `compatibilityLevel` in the config.
        """
        value = None if config is None else {"subject": subject, **config}
        return self._build_records("CONFIG", subject, None, value)

    def mode_records(self, subject: str | None, mode: str | None) -> list[Record]:
        value = None if mode is None else {"subject": subject, "mode": mode}
        return self._build_records("MODE", subject, None, value)

    def _build_records(
        self, keytype: str, subject: str | None, version: int | None, value: dict[str, Any] | None
    ) -> list[Record]:
        key = _record_key(keytype, subject, version)
        other_spellings = self._key_spellings.get(key, [])
        # Write a tombstone for every spelling of the key. Otherwise an old entry would survive
        # compaction and reappear.
        if value is None:
            return [Record(spelling, None) for spelling in (*other_spellings, key)]
        body = _json_bytes({name: member for name, member in value.items() if member is not None})
        return [Record(other_spellings[-1] if other_spellings else key, body)]

    # ---- the mutator

    def replay(self, offset: int, key: bytes | None, value: bytes | None) -> str | None:
        """Apply a record. If it is invalid, skip it and return the reason."""
        try:
            change = parse_record(key, value)
            self._apply(change)
        except InvalidRecord as error:
            self.skipped_count += 1
            if len(self.skipped) < SKIPPED_KEPT_MAX:
                self.skipped[offset] = str(error)
            return str(error)
        if key and change.keytype in ("SCHEMA", "CONFIG", "MODE"):
            canonical_key = _record_key(change.keytype, change.subject, change.version)
            if key != canonical_key and key not in self._key_spellings.get(canonical_key, ()):
                self._key_spellings.setdefault(canonical_key, []).append(key)
        return None

    def _apply(self, change: Change) -> None:
        match change:
            case Change("SCHEMA", str(subject), int(number), None):
                self._remove(subject, number)
            case Change("SCHEMA", str(subject), int(number), dict(value)):
                # Reserve the id before parsing the rest. Even if the value is damaged, records in
                # other topics may already use this id.
                self.last_id = max(self.last_id, _number_field(value, "id"))
                self._put_version(_parse_version(subject, number, value))
            case Change("CONFIG", subject, _, None):
                self.configs.pop(subject, None)
            case Change("CONFIG", subject, _, dict(value)):
                _typed_field(value, "compatibilityLevel", str | None)
                self.configs[subject] = {
                    name: setting
                    for name, setting in value.items()
                    if setting is not None and name not in ("subject", "offset", "ts")
                }
            case Change("MODE", subject, _, None):
                self.modes.pop(subject, None)
            case Change("MODE", subject, _, dict(value)):
                self.modes[subject] = _typed_field(value, "mode", str)
            case Change("DELETE_SUBJECT", str(subject), _, dict(value)):
                last = _number_field(value, "version")
                for version in self.versions(subject):
                    if version.version <= last:
                        self._put_version(replace(version, deleted=True))
            case Change("CLEAR_SUBJECT", subject, _, dict()):
                for name in [subject] if subject else [*self.subjects]:
                    for version in self.versions(name, deleted=True):
                        if version.deleted:
                            self._remove(name, version.version)
            case Change("NOOP", _, _, dict() as value) if "lastId" in value:
                self.last_id = max(self.last_id, _number_field(value, "lastId"))
            case Change("NOOP" | "CONTEXT" | "DELETE_SUBJECT" | "CLEAR_SUBJECT"):
                pass
            case _:
                raise InvalidRecord(f"the keytype {change.keytype[:50]!r} is unknown")

    def _put_version(self, version: Version) -> None:
        self._remove(version.subject, version.version)
        if same_content := self._by_content.get(
            version.content
        ):  # keeps one copy of the text in memory
            version = replace(version, content=next(iter(same_content.values())).content)
        self.subjects.setdefault(version.subject, {})[version.version] = version
        for index, key in self._index_entries(version):
            index.setdefault(key, {})[version.subject, version.version] = version

    def _remove(self, subject: str, number: int) -> None:
        version = self.subjects.get(subject, {}).pop(number, None)
        if version is None:
            return
        if not self.subjects[subject]:
            del self.subjects[subject]
        for index, key in self._index_entries(version):
            del index[key][subject, number]
            if not index[key]:
                del index[key]

    def _index_entries(
        self, version: Version
    ) -> Iterator[tuple[dict[Any, _VersionsByKey], object]]:
        """Yield each index that lists the version, with the version's key in that index."""
        yield self._by_id, version.id
        yield self._by_guid, version.guid
        yield self._by_content, version.content
        for target in {
            (reference.subject, reference.version) for reference in version.content.references
        }:
            yield self._referrers, target


def _parse_version(subject: str, number: int, value: dict[str, Any]) -> Version:
    references = tuple(
        Reference(
            _typed_field(entry, "name", str),
            _typed_field(entry, "subject", str),
            _typed_field(entry, "version", int),
        )
        for entry in _typed_field(value, "references", list | None) or ()
    )
    content = Content(
        _typed_field(value, "schemaType", str | None) or "AVRO",
        _typed_field(value, "schema", str),
        references,
        _typed_field(value, "metadata", dict | None),
        _typed_field(value, "ruleSet", dict | None),
    )
    guid = (_typed_field(value, "guid", str | None) or _compute_guid(content)).lower()
    qualified = tuple(
        reference._replace(subject=full_name(reference.subject, subject))
        for reference in references
    )
    if qualified != references and not _has_qualified_references(value.get("guid"), content):
        content = replace(content, references=qualified)
    deleted = bool(_typed_field(value, "deleted", bool | None))
    timestamp_ms = _typed_field(value, "ts", int | None)
    return Version(subject, number, value["id"], guid, content, deleted, timestamp_ms)


def _has_qualified_references(guid: str | None, stored: Content) -> bool:
    """Return whether Ottla stored the references, which then have full names.

    Confluent's references are relative to the schema's context. The GUID shows which registry
    stored them: Confluent's digest has the version of a reference in binary, and Ottla's has it as
    text.
    """
    return guid in (_compute_guid(stored), _compute_guid(stored, stored.kind)) and not any(
        reference.subject.startswith(":.:") for reference in stored.references
    )


def _compute_guid(content: Content, salt: str = "") -> str:
    """Return the GUID of a schema.

    It is a digest of the content, so it is the same in every registry.
    """
    parts = [
        content.text,
        *(
            f"{reference.name}{reference.subject}{reference.version}"
            for reference in content.references
        ),
    ]
    parts += (json.dumps(x, sort_keys=True) for x in (content.metadata, content.rule_set) if x)
    text = "".join((*parts, salt)).encode(errors="surrogatepass")
    return str(uuid.UUID(bytes=hashlib.md5(text, usedforsecurity=False).digest()))


def _record_key(keytype: str, subject: str | None, version: int | None) -> bytes:
    rest = {"magic": 0} if version is None else {"version": version, "magic": 1}
    return _json_bytes({"keytype": keytype, "subject": subject, **rest})


_ENCODE_JSON: Final = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode


def _json_bytes(value: object) -> bytes:
    return _ENCODE_JSON(value).encode(errors="backslashreplace")  # half a surrogate pair as \udXXX


def _parse_json_object(text: bytes, what: str) -> dict[str, Any]:
    try:
        document = json.loads(text)
    except ValueError, RecursionError:
        document = None
    if not isinstance(document, dict):
        raise InvalidRecord(f"the {what} is no JSON object")
    return document


def _typed_field(within: object, name: str, kind: Any) -> Any:
    if not isinstance(within, dict) or not isinstance(within.get(name), kind):
        raise InvalidRecord(f"the field '{name}' is missing or has a wrong type")
    return within.get(name)


def _number_field(within: dict[str, Any], name: str) -> int:
    number = within.get(name)
    if type(number) is not int or not 0 <= number <= ID_MAX:
        raise InvalidRecord(f"the field '{name}' is no number from 0 to {ID_MAX}")
    return number
