"""Applies the authorizer's decisions to a request.

Nearly every request is allowed as a whole. `access_checks` prepares once, for each API and version,
which fields name resources and which operation they need. `is_fully_authorized` runs for every
request, and only looks the names up. If it returns False, `split_by_permission` removes the refused
parts.

If a topic, a group or a transactional id is refused, the entries that refer to it are removed from
the request. If the whole request is about the refused resource, such as a commit to a group,
nothing is left. Resources that do not appear in the request are authorized by its handler
(`RequiredAccess.checked_by_handler`).

Handlers check those resources with a `PermissionChecker`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter
from typing import Any, Final, NamedTuple, TypeAlias

from broker.api.security.access import CLUSTER_NAME, Operation, RequiredAccess, ResourceType
from broker.api.security.authorizer import Authorizer
from broker.api.security.session import OperationAndResourceType, Session
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import NIL_UUID, Uuid
from ottla.protocol.entities import EntityType, paths, split, values
from storage.process.slicing import paced, pause

TopicNameResolver: TypeAlias = Callable[[Uuid], str | None]


class AccessCheck(NamedTuple):
    """One field of a request whose resources need an operation."""

    kind: OperationAndResourceType
    get: Callable[[Any], Any]
    """Returns the field of a request: a name or an id, a list of them, or a list of structures that
    each contain one.
    """
    get_name: Callable[[Any], Any] | None
    """Returns the name or the id in one such structure.

    It is None if `get` returns names or ids directly.
    """
    has_topic_ids: bool
    """Whether the field has topic ids instead of names."""
    or_cluster_operation: Operation | None
    """An operation on the cluster that also grants the access, if any."""


def access_checks(
    access: Sequence[RequiredAccess], request_type: type[Any], version: int
) -> Iterator[AccessCheck]:
    """Yield the checks for a request that needs `access`."""
    for right in access:
        kind = (right.operation, right.resource)
        if right.checked_by_handler:
            continue
        if right.resource is ResourceType.CLUSTER:
            yield AccessCheck(
                kind,
                lambda _: CLUSTER_NAME,
                get_name=None,
                has_topic_ids=False,
                or_cluster_operation=right.or_cluster_operation,
            )
            continue
        for entity_type, path in paths(request_type, version):
            if entity_type in ENTITY_TYPES_BY_RESOURCE[right.resource]:
                has_ids = entity_type is EntityType.TOPIC_ID
                yield AccessCheck(
                    kind,
                    *_request_field_getters(request_type, path),
                    has_ids,
                    right.or_cluster_operation,
                )


def _request_field_getters(
    request_type: type[Any], path: tuple[str, ...]
) -> tuple[Callable[[Any], Any], Callable[[Any], Any] | None]:
    """Return `AccessCheck.get` and `AccessCheck.get_name` for the field at this path of attribute
    names.
    """
    if len(path) == 1:
        return attrgetter(path[0]), None
    if len(path) == 2 and isinstance(getattr(request_type(), path[0]), list):
        return attrgetter(path[0]), attrgetter(path[1])
    return lambda request: [*paced(values(request, path))], None


def is_fully_authorized(
    authorizer: Authorizer,
    session: Session,
    checks: tuple[AccessCheck, ...],
    request: Any,
    topic_name: TopicNameResolver,
) -> bool:
    """Return whether nothing of `request` is refused. `topic_name` resolves topic ids."""
    rights = session.rights
    for check in checks:
        kind, get, get_name, has_ids, _ = check
        names = get(request)
        if names is None:
            continue
        if get_name is not None:
            names = map(get_name, names)
        elif names.__class__ is not list:
            names = (names,)
        if has_ids:
            names = map(topic_name, paced(names))
        # Fast path: if all names are among the cached allowed names, the authorizer is not called.
        if (rights is None or not rights.allowed[kind].issuperset(names)) and not _passes_check(
            authorizer, session, check, request, topic_name
        ):
            return False
    return True


def _passes_check(
    authorizer: Authorizer,
    session: Session,
    check: AccessCheck,
    request: Any,
    topic_name: TopicNameResolver,
) -> bool:
    """Return whether the authorizer allows every resource in the check's field."""
    (operation, resource), get, get_name, _, or_cluster = check
    if or_cluster is not None and authorizer.allows(
        session, or_cluster, ResourceType.CLUSTER, CLUSTER_NAME
    ):
        return True
    field_value = get(request)
    for item in paced(field_value) if isinstance(field_value, list) else (field_value,):
        name = item if get_name is None else get_name(item)
        if isinstance(name, bytes):
            name = None if name == NIL_UUID else topic_name(name)
        if name is not None and not authorizer.allows(session, operation, resource, name):
            return False
    return True


AUTHORIZATION_ERROR_CODES: Final = {
    ResourceType.TOPIC: ErrorCode.TOPIC_AUTHORIZATION_FAILED,
    ResourceType.GROUP: ErrorCode.GROUP_AUTHORIZATION_FAILED,
    ResourceType.CLUSTER: ErrorCode.CLUSTER_AUTHORIZATION_FAILED,
    ResourceType.TRANSACTIONAL_ID: ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    ResourceType.DELEGATION_TOKEN: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    ResourceType.USER: ErrorCode.DELEGATION_TOKEN_AUTHORIZATION_FAILED,
    ResourceType.SUBJECT: ErrorCode.TOPIC_AUTHORIZATION_FAILED,  # Kafka has no code for it
}
ENTITY_TYPES_BY_RESOURCE: Final = {
    ResourceType.TOPIC: (EntityType.TOPIC_NAME, EntityType.TOPIC_ID),
    ResourceType.GROUP: (EntityType.GROUP_ID,),
    ResourceType.TRANSACTIONAL_ID: (EntityType.TRANSACTIONAL_ID,),
}

RefusedPart: TypeAlias = tuple[Any, ErrorCode]
"""A copy of a request with only its refused part, and the error code of that part."""


def split_by_permission(
    authorizer: Authorizer,
    session: Session,
    access: Sequence[RequiredAccess],
    request: Any,
    version: int,
    topic_name: Callable[[Uuid], str | None],
) -> tuple[Any | None, list[RefusedPart]]:
    """Return `request` without what the client may not do, and the refused parts.

    The request is None if nothing is left. `topic_name` resolves topic ids. An unknown topic id
    cannot be authorized, and stays in the request. The handler must report that id as unknown
    before it waits for anything. Otherwise the topic could appear during the wait, and be used
    without authorization.
    """
    refused: list[RefusedPart] = []
    for right in access:
        if right.checked_by_handler or (
            right.or_cluster_operation is not None
            and authorizer.allows(
                session, right.or_cluster_operation, ResourceType.CLUSTER, CLUSTER_NAME
            )
        ):
            continue
        code = AUTHORIZATION_ERROR_CODES[right.resource]
        if right.resource is ResourceType.CLUSTER:
            if authorizer.allows(session, right.operation, right.resource, CLUSTER_NAME):
                continue
            return None, [(request, code)]

        def is_allowed(named: str | Uuid, right: RequiredAccess = right) -> bool:
            # Let other tasks run during a large request.
            pause()
            name = named if isinstance(named, str) else topic_name(named)
            return name is None or authorizer.allows(session, right.operation, right.resource, name)

        request, parts = split(
            request, version, ENTITY_TYPES_BY_RESOURCE[right.resource], is_allowed
        )
        refused += [(part, code) for part in parts]
        if request is None:
            return None, refused
    return request, refused


class PermissionChecker:
    """Checks one `RequiredAccess` of one client against single resources, for handlers that
    authorize by themselves.
    """

    __slots__ = ("_access", "_authorizer", "_session", "has_all")

    def __init__(self, authorizer: Authorizer, session: Session, access: RequiredAccess) -> None:
        self._authorizer = authorizer
        self._session = session
        self._access = access
        self.has_all = (
            authorizer.allows_all
            or (
                access.or_cluster_operation is not None
                and authorizer.allows(
                    session, access.or_cluster_operation, ResourceType.CLUSTER, CLUSTER_NAME
                )
            )
            or (
                access.or_any_topic_operation is not None
                and authorizer.allows_any(
                    session, access.or_any_topic_operation, ResourceType.TOPIC
                )
            )
        )
        """Whether the client has the access to every resource of the type."""

    def covers(self, name: str) -> bool:
        """Return whether the client has the access to this resource."""
        access = self._access
        return self.has_all or self._authorizer.allows(
            self._session, access.operation, access.resource, name
        )

    def check(self, name: str) -> None:
        """Raise an error if the client lacks the access to this resource.

        The code depends on the type of the resource, for example TOPIC_AUTHORIZATION_FAILED.
        """
        if not self.covers(name):
            raise ProtocolError(AUTHORIZATION_ERROR_CODES[self._access.resource])
