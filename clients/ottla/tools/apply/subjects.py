"""Compares, registers and exports the schemas of `ottla apply` and `ottla export`, through the
schema registry's HTTP API. The registry decides whether two schemas are equal.

The parameter `versions` maps each subject of the file to the registered version of the file's
schema, or to None if that schema is not registered yet.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from ottla.schemas.client import Registered, RegistryClient, RegistryError
from ottla.schemas.detection import imports_of
from ottla.schemas.readable import readable
from ottla.schemas.state import full_name
from ottla.tools.apply.model import Reference, Subject, SubjectState


def latest_schemas(registry: RegistryClient) -> dict[str, Subject]:
    """Return the latest schema of each subject.

    If a schema references the latest version of another subject, the version number is left out.
    The same schema would have a different version number in another cluster.
    """
    latest = {
        # The prefix ":*:" selects the subjects of all contexts.
        schema.subject: schema
        for schema in registry.schemas(latestOnly=True, subjectPrefix=":*:")
    }
    subjects = {}
    for name, schema in latest.items():
        references = []
        for reference_name, subject, version in schema.references:
            target = latest.get(full_name(subject, name))
            is_implied = target and target.version == version and not re.search(r":\d+$", subject)
            references.append(Reference(reference_name, subject, None if is_implied else version))
        text = readable(schema.kind, schema.text)
        subjects[name] = Subject(
            schema.kind, text, tuple(references), _compatibility_level(registry, name)
        )
    return subjects


def compare(registry: RegistryClient, wanted: Mapping[str, Subject]) -> dict[str, SubjectState]:
    """Return what the registry reports about each declared schema, by subject."""
    states = {}
    versions: dict[str, int | None] = dict.fromkeys(wanted)
    for name, subject in wanted.items():
        try:
            states[name] = _compare_subject(registry, name, subject, versions)
        except RegistryError as error:
            if error.status not in (403, 404, 422):
                raise
            states[name] = SubjectState(refusal=str(error))
        versions[name] = states[name].version
    return states


def register(
    registry: RegistryClient, name: str, subject: Subject, versions: Mapping[str, int | None]
) -> int:
    """Register a schema, and return its version."""
    body = _request_body(subject, _resolve_references(registry, name, subject, versions))
    response = registry.object("POST", "subjects", name, "versions", body=body)
    if not response.get("version"):  # older registries return only the id
        response = registry.object("POST", "subjects", name, body=body)
    return int(response["version"])


def _compare_subject(
    registry: RegistryClient, name: str, subject: Subject, versions: Mapping[str, int | None]
) -> SubjectState:
    level = _compatibility_level(registry, name) if subject.compatibility else None
    references = _resolve_references(registry, name, subject, versions)
    latest = _find_version(registry, name)
    # Compare with the latest version locally first. An exported schema lacks its metadata and
    # rules, so the registry's look-up would report it as a different schema.
    if latest and (subject.kind, subject.text) == (latest.kind, readable(latest.kind, latest.text)):
        declared = references[: len(subject.references)]
        if set(latest.references) == set(declared):
            return SubjectState(latest.version, latest.version, level)
    for reference in references:
        target = full_name(reference.subject, name)
        is_pending = target in versions and versions[target] is None
        if is_pending and not (
            reference.version and _find_version(registry, target, reference.version)
        ):
            return SubjectState(compatibility=level)
    body = _request_body(subject, references)
    if latest and (registered := _request_or_empty(registry, "POST", "subjects", name, body=body)):
        return SubjectState(int(registered["version"]), latest.version, level)
    path = ("compatibility", "subjects", name, "versions")
    compatibility_result = registry.object("POST", *path, body=body, verbose=True)
    if compatibility_result.get("is_compatible") or (latest and level != subject.compatibility):
        return SubjectState(compatibility=level)
    reasons = "; ".join(
        map(str, compatibility_result.get("messages") or ["the schema is incompatible"])
    )
    return SubjectState(compatibility=level, refusal=reasons)


def _resolve_references(
    registry: RegistryClient, name: str, subject: Subject, versions: Mapping[str, int | None]
) -> list[Reference]:
    """Return the declared references, and then the Protobuf imports whose path is the name of a
    subject.

    A reference has no version if its schema is in the file and not yet registered.
    """
    references = []
    imports = imports_of(subject.kind, subject.text) - {
        reference.name for reference in subject.references
    }
    for reference in (
        *subject.references,
        *(Reference(path, path, None) for path in sorted(imports)),
    ):
        target = full_name(reference.subject, name)
        try:
            if reference.version is None:
                version = (
                    versions[target] if target in versions else registry.version(target).version
                )
                reference = reference._replace(version=version)
            references.append(reference)
        except RegistryError as error:
            if reference.name not in imports or error.status not in (403, 404):
                raise
    return references


def _request_body(subject: Subject, references: list[Reference]) -> dict[str, Any]:
    listed = [reference._asdict() for reference in references]
    return {"schema": subject.text, "schemaType": subject.kind, "references": listed}


def _compatibility_level(registry: RegistryClient, name: str) -> str | None:
    return _request_or_empty(registry, "GET", "config", name).get("compatibilityLevel")


def _find_version(
    registry: RegistryClient, name: str, version: int | None = None
) -> Registered | None:
    try:
        return registry.version(name, version)
    except RegistryError as error:
        if error.status != 404:
            raise
        return None


def _request_or_empty(
    registry: RegistryClient, method: str, *path: str, body: Any = None
) -> dict[str, Any]:
    """Send a request, and return its JSON object, or an empty one for HTTP 404."""
    try:
        return registry.object(method, *path, body=body)
    except RegistryError as error:
        if error.status != 404:
            raise
        return {}
