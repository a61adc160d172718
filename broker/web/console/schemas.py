"""The console's pages that list the registry's subjects, and show or compare their versions.

URLs carry the subject in the query and not in the path, because the subject of a Protobuf import
contains slashes.
"""

from __future__ import annotations

import json
from itertools import pairwise
from typing import Final

from broker.web.console.differences import DiffLine, diff_lines
from broker.web.console.page import (
    Download,
    PageDeclaration,
    PageRequest,
    TemplateView,
    parse_number,
)
from broker.web.records.schemas import find_version, require_schemas_loaded
from broker.web.registry.settings import config_of
from ottla.core.security.acls import Operation, ResourceType
from ottla.schemas.readable import KIND_NAMES, readable
from ottla.schemas.state import RegistryState, Version

SCHEMA_LINES_SHOWN_MAX: Final = 10_000
REFERRERS_SHOWN_MAX: Final = 100
_FILE_SUFFIX_BY_SCHEMA_TYPE: Final = {"AVRO": "avsc", "JSON": "json", "PROTOBUF": "proto"}


def show_subjects(request: PageRequest) -> TemplateView:
    schemas, search_text = request.shared.schemas, request.query.get("q", "").strip().lower()
    require_schemas_loaded(request.user, schemas)
    with schemas.state() as state:
        versions_by_subject = {
            name: versions
            for name in state.subjects
            if search_text in name.lower()
            and (versions := state.versions(name, deleted="deleted" in request.query))
        }
        aliases = _aliases(state)
        versions_by_subject = {
            name: [] for name in aliases if search_text in name.lower()
        } | versions_by_subject
        skipped = state.skipped_count
    names = request.user.permitted(Operation.DESCRIBE, ResourceType.SUBJECT, [*versions_by_subject])
    page = request.paginate(
        names,
        sortable={
            "Subject": str,
            "Type": lambda name: (
                versions_by_subject[name][-1].content.kind if versions_by_subject[name] else None
            ),
            "#Versions": lambda name: len(versions_by_subject[name]),
            "#Latest id": lambda name: (
                versions_by_subject[name][-1].id if versions_by_subject[name] else None
            ),
        },
    )
    if not request.user.may_describe(ResourceType.TOPIC, schemas.topic):
        skipped = 0
    values = {"page": page, "subjects": versions_by_subject, "aliases": aliases}
    return TemplateView("schemas.html", {**values, "kinds": KIND_NAMES, "skipped": skipped})


def show_version(request: PageRequest) -> TemplateView | Download:
    """Show one version of a subject.

    The query has `subject`, and may have `version`, `compare` and `download`.
    """
    user, schemas, query = request.user, request.shared.schemas, request.query
    subject = query.get("subject", "")
    version_number = parse_number(query.get("version", ""), "the version")
    user.require(Operation.READ, ResourceType.SUBJECT, subject)
    require_schemas_loaded(user, schemas)
    with schemas.state() as state:
        aliases = _aliases(state)
        if subject in aliases and state.version(subject, version_number or -1) is None:
            return TemplateView("alias.html", {"subject": subject, "target": aliases[subject]})
    shown_version = find_version(user, schemas, subject, version_number)
    text = readable(shown_version.content.kind, shown_version.content.text)
    if "download" in query:
        suffix = _FILE_SUFFIX_BY_SCHEMA_TYPE.get(shown_version.content.kind, "txt")
        name = f"schema-{shown_version.id}.{suffix}"
        return Download(text.encode(errors="backslashreplace") + b"\n", name)
    with schemas.state() as state:
        versions = state.versions(subject, deleted=True)[::-1]
        referrers = state.referrers(subject, shown_version.version)
        level = config_of(state, subject)["compatibilityLevel"]
    alias_names = sorted(name for name, target in aliases.items() if target == subject)
    related = [*alias_names, *(referrer.subject for referrer in referrers)]
    visible_subjects = {*user.permitted(Operation.DESCRIBE, ResourceType.SUBJECT, related)}
    compared = None
    lines = [DiffLine("same", line) for line in text.split("\n")]
    if (other_number := parse_number(query.get("compare", ""), "the version")) is not None:
        pair = (find_version(user, schemas, subject, other_number), shown_version)
        compared = sorted(pair, key=lambda version: version.version)
        lines = diff_lines(*map(_comparable_lines, compared))
    values = {
        "shown": shown_version,
        "kinds": KIND_NAMES,
        "level": level,
        "target": aliases.get(subject),
        "aliases": [name for name in alias_names if name in visible_subjects][:REFERRERS_SHOWN_MAX],
        "page": request.paginate(versions, size=20),
        "earlier": {a.version: b.version for a, b in pairwise(versions)},
        "referrers": [referrer for referrer in referrers if referrer.subject in visible_subjects][
            :REFERRERS_SHOWN_MAX
        ],
        "extras": _metadata_and_rules(shown_version),
        "compared": compared,
        "lines": lines[:SCHEMA_LINES_SHOWN_MAX],
        "is_cut": len(lines) > SCHEMA_LINES_SHOWN_MAX,
    }
    return TemplateView("schema.html", values)


def _aliases(state: RegistryState) -> dict[str, str]:
    """Return the target of each alias."""
    return {name: target for name in state.configs if name and (target := state.alias_target(name))}


def _metadata_and_rules(version: Version) -> dict[str, str]:
    named = {"Metadata": version.content.metadata, "Rules": version.content.rule_set}
    return {name: json.dumps(value, ensure_ascii=False) for name, value in named.items() if value}


def _comparable_lines(version: Version) -> list[str]:
    """Return lines with everything that can differ between two versions."""
    content = version.content
    return [
        *readable(content.kind, content.text).split("\n"),
        *(f"Reference {x.name}: {x.subject}, version {x.version}" for x in content.references),
        *(f"{name}: {text}" for name, text in _metadata_and_rules(version).items()),
    ]


PAGES: Final = (
    PageDeclaration("/schemas", "schemas", show_subjects),
    PageDeclaration("/schema", "schemas", show_version),
)
