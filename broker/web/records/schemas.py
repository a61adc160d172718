"""Looks up registry schemas for a user of the console or the HTTP API, and encodes values.

A user needs the right to read a schema's subject. `Schemas` is this process's copy of the registry,
which `catch_up` updates from the node.

`schemas.place` is how far the copy has read the schemas topic, as (log id, next offset). The log id
is empty if there is no such topic.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from functools import lru_cache

from broker.http.site.messages import ReadSchemas
from broker.http.site.problems import Problem
from broker.web.user_request import UserRequest
from ottla.core.errors import OttlaError
from ottla.core.security.acls import Operation, ResourceType
from ottla.schemas import formats
from ottla.schemas.encoder import Encoder
from ottla.schemas.state import Version
from ottla.tools.search import Schemas
from ottla.tools.search.schemas import READ_SECONDS, SchemaSource

__all__ = [
    "Schemas",
    "UserSchemas",
    "encode",
    "encoder_for",
    "find_version",
    "find_version_following_alias",
    "require_schemas_loaded",
]


class UserSchemas(SchemaSource):
    """Loads the registry's schemas, and selects those that a user may read.

    The right to read the registry's topic includes all subjects.
    """

    def __init__(self, user: UserRequest, topic: str) -> None:
        self._user = user
        self._topic = topic

    def refresh(self, schemas: Schemas) -> bool:
        try:
            is_whole = catch_up(self._user, schemas)
        except Problem as problem:
            raise OttlaError(problem.detail) from None
        if not schemas.place[0]:
            raise schemas.missing_topic_error()
        return is_whole

    def readable(self, versions: Sequence[Version]) -> Version | None:
        """Return the first of `versions` that the user may read, or None."""
        subjects = [version.subject for version in versions]
        if self._user.may(Operation.READ, ResourceType.TOPIC, self._topic):
            return versions[0]
        permitted = self._user.permitted(Operation.READ, ResourceType.SUBJECT, subjects)
        return versions[subjects.index(permitted[0])] if permitted else None


def catch_up(user: UserRequest, schemas: Schemas) -> bool:
    """Apply the schemas topic's new records to `schemas`.

    Returns False if the copy is incomplete, because the time ran out or its size limit is reached.
    """
    deadline = time.monotonic() + READ_SECONDS
    while True:
        position = schemas.place
        response = user.node.call(ReadSchemas(*position))
        schemas.add(position, response.log_id, response.records, response.next_offset)
        if not response.has_more and schemas.place[0] == response.log_id:
            return not schemas.is_full
        if time.monotonic() >= deadline:
            return False


def require_schemas_loaded(user: UserRequest, schemas: Schemas) -> None:
    if not catch_up(user, schemas):
        raise Problem(503, "not all schemas are loaded yet; try again")


def find_version(user: UserRequest, schemas: Schemas, subject: str, number: int | None) -> Version:
    """Return a version of a subject. If `number` is None, return the latest that is not deleted."""
    user.require(Operation.READ, ResourceType.SUBJECT, subject)
    require_schemas_loaded(user, schemas)
    return _loaded_version(schemas, subject, number)


def find_version_following_alias(
    user: UserRequest, schemas: Schemas, subject: str, number: int | None
) -> Version:
    """Return a version as `find_version` does, but follow an alias, as the registry does for a
    serializer.
    """
    require_schemas_loaded(user, schemas)
    # The prefix ":.:" names the registry's default context.
    subject = subject.removeprefix(":.:")
    with schemas.state() as state:
        subject = state.alias_target(subject) or subject
    user.require(Operation.READ, ResourceType.SUBJECT, subject)
    return _loaded_version(schemas, subject, number)


def _loaded_version(schemas: Schemas, subject: str, number: int | None) -> Version:
    with schemas.state() as state:
        version = state.version(subject, -1 if number is None else number)
        if version is not None:
            return version
        if subject in state.subjects and number is not None:
            raise Problem(404, f"subject '{subject}' has no version {number}")
    raise Problem(404, f"the schema registry has no subject '{subject}'")


def encoder_for(user: UserRequest, schemas: Schemas, subject: str, number: int | None) -> Encoder:
    """Return the encoder for version `number` of a subject, or for the latest if it is None."""
    version = find_version_following_alias(user, schemas, subject, number)
    subject = version.subject
    try:
        referenced = tuple(schemas.referenced_texts(version.content).items())
        schema = _parse_schema(version.content.kind, version.content.text, referenced)
    except formats.Undecided as error:
        raise Problem(503, f"the schema of subject '{subject}' is not loaded: {error}") from None
    except (LookupError, formats.InvalidSchema) as error:
        raise Problem(422, f"the schema of subject '{subject}' cannot be used: {error}") from None
    return Encoder(subject, version.version, version.id, schema)


def encode(encoder: Encoder | None, text: bytes | None, what: str) -> bytes | None:
    """Encode JSON text with a schema. Returns `text` unchanged if `encoder` or `text` is None."""
    try:
        return text if encoder is None or text is None else encoder.encode(text)
    except formats.InvalidValue as error:
        status = 503 if isinstance(error, formats.Undecided) else 422
        raise Problem(status, f"{what} {error}") from None


@lru_cache(32)
def _parse_schema(kind: str, text: str, referenced: tuple[tuple[str, str], ...]) -> formats.Schema:
    return formats.parse(kind, text, dict(referenced))
