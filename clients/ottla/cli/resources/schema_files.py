"""Reads a schema file, and builds the body of a request to the schema registry from it."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

import typer

from ottla.core.errors import ConfigError
from ottla.core.text.terminal_input import read_standard_input
from ottla.core.text.text_files import BYTES_MAX, decode_text, read_text_file
from ottla.schemas.client import SUBJECT_NOT_FOUND, RegistryClient, RegistryError
from ottla.schemas.detection import imports_of, kind_of
from ottla.schemas.state import full_name


def read_schema(
    registry: RegistryClient, file: Path, kind: str | None, references: list[str], parent: str = ""
) -> dict[str, Any]:
    """Return the body of a registry request for the schema in `file`.

    Each of `references` is NAME=SUBJECT or NAME=SUBJECT:VERSION. `parent` is the subject of the
    schema itself, and referenced subjects are looked up in its registry context.

    A Protobuf import need not be listed in `references`. If a subject has the import's path as its
    name, its latest version is used, because serializers register imports under that name.
    """
    if str(file) == "-":
        name = "standard input"
        text = decode_text(read_standard_input(BYTES_MAX + 1), name)
    else:
        name, text = str(file), read_text_file(file)
    if not text.strip():
        raise ConfigError(f"{name} is empty")
    kind = kind or kind_of(text, name)
    if kind is None:
        raise ConfigError(f"{name} can be Avro or JSON Schema; add --type avro or --type json")
    resolved_references = [
        _parse_reference(registry, reference, parent) for reference in references
    ]
    for path in sorted(
        imports_of(kind, text) - {reference["name"] for reference in resolved_references}
    ):
        try:
            resolved_references.append(_latest_reference(registry, path, path, parent))
        except RegistryError as error:
            if error.code != SUBJECT_NOT_FOUND and error.status != 403:
                raise
    return {"schema": text, "schemaType": kind, "references": resolved_references}


def _parse_reference(registry: RegistryClient, text: str, parent: str) -> dict[str, Any]:
    match = re.fullmatch(r"(.+?)=(.+?)(?::([0-9]{1,9}))?", text, re.S)
    if match is None:
        raise typer.BadParameter(
            f"{text!r} is not NAME=SUBJECT or NAME=SUBJECT:VERSION", param_hint="--reference"
        )
    if match[3] is None:
        return _latest_reference(registry, match[1], match[2], parent)
    return {"name": match[1], "subject": match[2], "version": int(match[3])}


def _latest_reference(
    registry: RegistryClient, name: str, subject: str, parent: str
) -> dict[str, Any]:
    latest = registry.version(full_name(subject, parent))
    return {"name": name, "subject": subject, "version": latest.version}
