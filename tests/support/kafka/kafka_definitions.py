"""Kafka's message definitions, read from its jars, and their differences from our schema tables.

Two definitions of a message are compared in the versions that both have. A field is named by its
path, so the names of structures do not count.
"""

from __future__ import annotations

import json
import os
import re
import zipfile
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

from ottla.protocol.generation.schema import Field, MessageSchema, Structure, Versions
from tests.support.kafka.apache_kafka import JARS_VARIABLE

KAFKA_VERSION = "4.4.0"
NONE = "none"
_JARS = ("clients", "group-coordinator", "share-coordinator", "transaction-coordinator")
_VERSION_MAX = 2**15 - 1

Definition = dict[str, Any]
Facts = dict[str, str]


class Difference(NamedTuple):
    subject: str
    kafka: str
    ottla: str


@cache
def definitions() -> dict[str, Definition]:
    """The definitions of requests, responses and coordinator records, by name."""
    found = {}
    for name in _JARS:
        path = Path(os.environ[JARS_VARIABLE], f"kafka-{name}-{KAFKA_VERSION}.jar")
        with zipfile.ZipFile(path) as jar:
            for entry in jar.namelist():
                if re.fullmatch(r"common/message/\w+\.json", entry):
                    definition = json.loads(re.sub(r"(?m)^\s*//.*$", "", jar.read(entry).decode()))
                    found[definition["name"]] = definition
    return found


def stable_versions(definition: Definition) -> Versions:
    versions = _versions(definition["validVersions"])
    return Versions(versions.low, versions.high - definition.get("latestVersionUnstable", False))


def span(versions: Versions) -> str:
    if not versions:
        return NONE
    return str(versions.low) if versions.low == versions.high else f"{versions.low}–{versions.high}"


def schema_differences(schema: MessageSchema) -> Iterator[Difference]:
    definition = definitions()[schema.name]
    theirs = ours = stable_versions(definition) & schema.versions
    if definition["type"] == "coordinator-key":
        # Kafka's keys have a record type and version 0. Our tables write the type as the version.
        theirs, ours = Versions(0, 0), Versions(definition["apiKey"], definition["apiKey"])
    assert ours & schema.versions, f"{schema.name} has no version in common with Kafka's"
    assert schema.key in (None, definition.get("apiKey"))
    flexible_from = _VERSION_MAX if schema.flexible_from is None else schema.flexible_from
    kafka = span(_versions(definition["flexibleVersions"]) & theirs)
    ottla = span(Versions(flexible_from, _VERSION_MAX) & ours)
    if kafka != ottla:
        yield Difference(schema.name, f"flexible={kafka}", f"flexible={ottla}")
    yield from _Comparison(definition, schema).of(
        schema.name, definition, schema.root, theirs, ours
    )


class _Comparison:
    """Walks through both definitions of one message."""

    def __init__(self, definition: Definition, schema: MessageSchema) -> None:
        self._common = {one["name"]: one for one in definition.get("commonStructs", [])}
        self._schema = schema

    def of(
        self, path: str, parent: Definition, structure: Structure, theirs: Versions, ours: Versions
    ) -> Iterator[Difference]:
        """Fields are paired by their place on the wire: their tag, or else their position."""
        kafka = _by_place([(f.get("tag"), f) for f in parent["fields"] if _present(f) & theirs])
        ottla = _by_place([(f.tag, f) for f in structure.fields if f.versions & ours])
        for place in ottla.keys() - kafka.keys():
            yield Difference(f"{path}.{ottla[place].name}", NONE, place)
        for place, field in kafka.items():
            subject, line = f"{path}.{field['name']}", ottla.get(place)
            if line is None:
                yield Difference(subject, place, NONE)
                continue
            expected, found = _kafka_facts(field, theirs), _ottla_facts(line, ours)
            if self._schema.kind == "data":
                del expected["entity"]  # only requests and responses are checked for rights
            for fact, value in expected.items():
                if value != found[fact]:
                    yield Difference(subject, f"{fact}={value}", f"{fact}={found[fact]}")
            if line.structure and expected["type"] == found["type"]:
                yield from self.of(
                    subject,
                    self._common.get(field["type"].removeprefix("[]"), field),
                    self._schema.structures[line.type],
                    _present(field) & theirs,
                    line.versions & ours,
                )


def _by_place(fields: list[tuple[int | None, Any]]) -> dict[str, Any]:
    untagged = (field for tag, field in fields if tag is None)
    return {
        **{f"position={index}": field for index, field in enumerate(untagged)},
        **{f"tag={tag}": field for tag, field in fields if tag is not None},
    }


def _kafka_facts(field: Definition, within: Versions) -> Facts:
    present = _present(field) & within
    return {
        "name": field["name"][0].upper() + field["name"][1:],
        "type": _type(field["type"]),
        "versions": _part(present, within),
        "null": _part(_versions(field.get("nullableVersions", NONE)), present),
        "default": _default(field.get("default")),
        # The mark has no effect on a field that every version has.
        "ignorable": str(present != within and field.get("ignorable") in (True, "true")).lower(),
        "flexible": str(field.get("flexibleVersions") != NONE).lower(),
        "entity": field.get("entityType", NONE),
    }


def _ottla_facts(line: Field, within: Versions) -> Facts:
    present = line.versions & within
    return {
        "name": line.name[0].upper() + line.name[1:],
        "type": _type("[]" * line.array + line.type),
        "versions": _part(present, within),
        "null": _part(line.nullable, present),
        "default": _default(line.default),
        "ignorable": str(present != within and line.ignorable).lower(),
        "flexible": str(line.flexible).lower(),
        "entity": line.entity or NONE,
    }


def _versions(text: str) -> Versions:
    if text == NONE:
        return Versions(1, 0)
    low, _, high = text.replace("+", f"-{_VERSION_MAX}").partition("-")
    return Versions(int(low), int(high or low))


def _present(field: Definition) -> Versions:
    return _versions(field.get("versions") or field["taggedVersions"])


def _part(versions: Versions, whole: Versions) -> str:
    return "all" if versions.covers(whole) else span(versions & whole)


def _type(name: str) -> str:
    return re.sub(r"[A-Z]\w*", "struct", name)


def _default(value: object) -> str:
    text = str(value).lower()
    if text in ("", "0", "false"):
        return NONE
    return str(int(text, 16)) if text.startswith("0x") else text
