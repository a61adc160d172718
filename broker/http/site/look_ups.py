"""Builds the schema registry's responses to look-ups. This module does no I/O.

The node serves simple look-ups itself, as a fast path. All other requests go to the *web process*,
the child process that runs the full registry (broker/web/registry).
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from typing import Any, Final
from urllib.parse import unquote

from broker.http.routes import REGISTRY_MEDIA_TYPE
from ottla.core.security.acls import Operation
from ottla.schemas.state import RegistryState, Version, references_of, scopes_of

FAST_PATH_CHARACTERS_MAX: Final = 100_000
FAST_PATH_BODY_BYTES_MAX: Final = 20_000
FAST_PATH_SUBJECTS_MAX: Final = 100
"""With these limits, a look-up takes the node's loop less than a millisecond."""
_GET_SCHEMA_PATH: Final = re.compile(
    r"/schemas/ids/(?P<id>[0-9]{1,9})"
    r"|/subjects/(?P<subject>[^/]+)/versions/(?P<version>latest|[1-9][0-9]{0,8})"
)
_POST_SCHEMA_PATH: Final = re.compile(r"/subjects/(?P<subject>[^/]+)(?P<registers>/versions)?")
_DEFAULT_OPTIONS_QUERY: Final = re.compile(rb"(?>(?:\w+=[fF]alse|subject=[\w.-]*)(?:&|\Z))*")
"""Matches the query strings that serializers send and that do not affect the response.

These are options set to false, and a `subject` parameter without a schema context.
"""
encode_compact_json: Final = json.JSONEncoder(separators=(",", ":")).encode

PermissionCheck = Callable[[Operation, str], bool]
"""A function that returns whether the user may perform an operation on a subject."""


def negotiate_media_type(accept: str) -> str:
    offered = (REGISTRY_MEDIA_TYPE, "application/vnd.schemaregistry+json", "application/json")
    return next((candidate for candidate in offered if candidate in accept), REGISTRY_MEDIA_TYPE)


def schema_version_json_fields(version: Version, *, by_id: bool = False) -> dict[str, Any]:
    """Return the JSON fields of a schema version for a response.

    With `by_id`, the subject, version number and deletion flag are left out, because several
    subjects can share one schema id.
    """
    content = version.content
    version_fields = {
        "subject": version.subject,
        "version": version.version,
        "deleted": version.deleted or None,
    }
    fields = {
        **({} if by_id else version_fields),
        "id": version.id,
        "guid": version.guid,
        "schemaType": content.kind,
        "references": references_of(version) or None,
        "metadata": content.metadata,
        "ruleSet": content.rule_set,
        "schema": content.text,
    }
    return {name: value for name, value in fields.items() if value is not None}


def is_simple_lookup(method: str, path: str, query: bytes) -> bool:
    """Whether a request asks for one id or version, or sends a schema, without any option."""
    paths = {"GET": _GET_SCHEMA_PATH, "POST": _POST_SCHEMA_PATH}.get(method)
    return bool(paths and paths.fullmatch(path) and _DEFAULT_OPTIONS_QUERY.fullmatch(query))


def simple_lookup_response(
    state: RegistryState, path: str, body: bytes, may: PermissionCheck
) -> bytes | None:
    """Return the response body for a request that `is_simple_lookup`.

    Returns None if the web process must respond instead, for example with an error.

    `may` checks the user's right on a subject.
    """
    get_match, operation = _GET_SCHEMA_PATH.fullmatch(path), Operation.READ
    by_id = bool(get_match and get_match["id"])
    if get_match is None:
        post_match = _POST_SCHEMA_PATH.fullmatch(path)
        assert post_match is not None
        operation = Operation.WRITE if post_match["registers"] else Operation.READ
        versions = _versions_with_same_text(state, unquote(post_match["subject"]), body)[-1:]
    elif by_id:
        versions = state.with_id(int(get_match["id"]))[:FAST_PATH_SUBJECTS_MAX]
    else:
        subject = unquote(get_match["subject"])
        version = state.version(
            subject, -1 if get_match["version"] == "latest" else int(get_match["version"])
        )
        is_alias = state.alias_target(subject) is not None
        versions = [] if version is None or version.deleted or is_alias else [version]
    permitted_version = next(
        (candidate for candidate in versions if may(operation, candidate.subject)), None
    )
    if permitted_version is None or len(permitted_version.content.text) > FAST_PATH_CHARACTERS_MAX:
        return None
    if (
        permitted_version.content.metadata or permitted_version.content.rule_set
    ):  # they might be too large for this path
        return None
    return encode_compact_json(schema_version_json_fields(permitted_version, by_id=by_id)).encode()


def _versions_with_same_text(state: RegistryState, subject: str, body: bytes) -> list[Version]:
    """Return the subject's versions that equal the schema in `body` and have no references.

    White space in JSON is ignored.
    """
    configs = (state.configs.get(scope, {}) for scope in scopes_of(subject))
    has_options = any(config.get("alias") or config.get("normalize") for config in configs)
    if has_options or len(body) > FAST_PATH_BODY_BYTES_MAX or subject not in state.subjects:
        return []
    try:
        fields = {name: value for name, value in json.loads(body).items() if value}
        kind, text = fields.pop("schemaType", "AVRO"), fields.pop("schema")
        texts = (text,) if kind == "PROTOBUF" else (text, encode_compact_json(json.loads(text)))
    except ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return []
    if fields:  # the body has more than a schema and its type
        return []
    return [
        version
        for version in state.versions(subject)
        if version.content.kind == kind
        and not version.content.references
        and version.content.text in texts
    ]
