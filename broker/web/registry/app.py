"""Serves the schema registry's REST API in the broker's web process.

The registry's state is stored in the schemas topic, and `RegistryStateCopy` is this process's copy
of it. A handler reads that copy and returns a response, plus any records to append. The records are
appended only if the topic has not grown meanwhile. Otherwise the handler runs again on the newer
state.
"""

from __future__ import annotations

import contextlib
import logging
import re
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final
from urllib.parse import parse_qs, unquote

from broker.http.routes import schema_registry_error_body
from broker.http.site.look_ups import encode_compact_json, negotiate_media_type
from broker.http.site.problems import EXPECTED_ERRORS, Problem, problem_from_exception
from broker.web.exchange import Exchange, Response, Router
from broker.web.registry import deleting, reading, registering, settings
from broker.web.registry.call import HandlerResult, RegistryRequest
from broker.web.registry.errors import Code, RegistryError
from broker.web.registry.parsing import Parser
from broker.web.registry.replica import RegistryStateCopy, SchemasLogPosition
from broker.web.user_request import UserRequest, UserRequestPool
from ottla.core.security.acls import Operation, ResourceType

logger = logging.getLogger(__name__)

Handler = Callable[[RegistryRequest], HandlerResult]

SUBJECT_CHARACTERS_MAX: Final = 1_000
WRITE_SECONDS_MAX: Final = 15.0
"""The time limit of a write, including its wait behind other writes and all its attempts."""
_CONFIG_HANDLERS: Final = {
    "GET": settings.get_config,
    "PUT": settings.put_config,
    "DELETE": settings.delete_config,
}
_MODE_HANDLERS: Final = {
    "GET": settings.get_mode,
    "PUT": settings.put_mode,
    "DELETE": settings.delete_mode,
}
ROUTES: Final[Mapping[str, Mapping[str, Handler]]] = {
    "/schemas/ids/{id}": {"GET": reading.get_schema},
    "/subjects/{subject}/versions": {"GET": reading.list_versions, "POST": registering.register},
    "/subjects/{subject}": {"POST": registering.look_up, "DELETE": deleting.delete_subject},
    "/subjects/{subject}/versions/{version}": {
        "GET": reading.get_version,
        "DELETE": deleting.delete_version,
    },
    "/subjects/{subject}/versions/{version}/schema": {"GET": reading.get_version_text},
    "/subjects/{subject}/versions/{version}/referencedby": {"GET": reading.list_referrers},
    "/subjects/{subject}/metadata": {"GET": reading.get_latest_version_by_metadata},
    "/subjects": {"GET": reading.list_subjects},
    "/schemas": {"GET": reading.list_schemas},
    "/schemas/types": {"GET": reading.list_schema_types},
    "/schemas/ids/{id}/schema": {"GET": reading.get_schema_text},
    "/schemas/ids/{id}/subjects": {"GET": reading.list_subjects_of_id},
    "/schemas/ids/{id}/versions": {"GET": reading.list_versions_of_id},
    "/schemas/guids/{guid}": {"GET": reading.get_schema},
    "/schemas/guids/{guid}/ids": {"GET": reading.list_ids_of_guid},
    "/compatibility/subjects/{subject}/versions": {"POST": registering.check_compatibility},
    "/compatibility/subjects/{subject}/versions/{version}": {
        "POST": registering.check_compatibility
    },
    "/config": _CONFIG_HANDLERS,
    "/config/{subject}": _CONFIG_HANDLERS,
    "/mode": _MODE_HANDLERS,
    "/mode/{subject}": _MODE_HANDLERS,
    "/contexts": {"GET": reading.list_contexts},
}
_ROUTER: Final = Router(ROUTES.items())
_CODE_BY_STATUS: Final = {403: Code.FORBIDDEN, 409: Code.NOT_PERMITTED, 413: Code.SCHEMA_TOO_LARGE}
"""The registry's error code for each HTTP status with which the node refuses a call."""
_CONTROL_CHARACTERS: Final = re.compile(r"[\x00-\x1f\x7f-\x9f]")


class SchemaRegistryApp:
    def __init__(self, replica: RegistryStateCopy) -> None:
        self._replica = replica
        self._parser = Parser()
        self._users = UserRequestPool("ottla-registry")
        self._write_lock = threading.Lock()
        """Serializes the writes of this process, so that only the writes of other brokers cause
        conflicts.
        """

    def serve(self, exchange: Exchange) -> None:
        headers: Mapping[str, str] = {}
        try:
            with self._users.borrow(exchange) as user:
                result = self._execute(user)
            status, body = (
                200,
                result if isinstance(result, bytes) else encode_compact_json(result).encode(),
            )
        except RegistryError as error:
            status, body = error.status, schema_registry_error_body(error.code, str(error))
        except EXPECTED_ERRORS as error:
            problem = problem_from_exception(error)
            code = _CODE_BY_STATUS.get(problem.status, problem.status)
            # The first three digits of a registry error code are the HTTP status.
            status, headers = int(str(int(code))[:3]), problem.headers
            body = schema_registry_error_body(code, problem.detail)
        except Exception:
            logger.exception("%s %r failed", exchange.request.method, exchange.request.path)
            status = 500
            body = schema_registry_error_body(
                status, "the request failed; the node's log has the cause"
            )
        accept = exchange.request.headers.get("accept", "")
        exchange.respond(Response(body, negotiate_media_type(accept), status, headers))

    def _execute(self, user: UserRequest) -> object:
        """Run the request's handler, append its records if it has any, and return its response."""
        node, replica = user.node, self._replica
        request = node.request
        handler, path = route(request.method, request.path)
        query = parse_qs(request.query.decode(errors="replace"), keep_blank_values=True)
        rights = _NodeRightsChecker(user, replica)

        def decide() -> tuple[SchemasLogPosition, HandlerResult]:
            with replica.lock:
                shared_arguments = (replica.state, rights, self._parser, replica.unlocked)
                call = RegistryRequest(
                    *shared_arguments, path, query, request.body, request.timestamp_ms
                )
                return replica.position, handler(call)

        if request.schemas_end is None and handler is reading.get_schema:
            # The end of the schemas topic is unknown, as when it has no leader. A look-up by id is
            # still served from the local copy, because an id never changes its meaning. Consumers
            # can thus continue.
            with contextlib.suppress(RegistryError):
                return decide()[1].response
        replica.catch_up(node)
        position, outcome = decide()
        if not outcome.records:
            return outcome.response
        deadline = time.monotonic() + WRITE_SECONDS_MAX
        if self._write_lock.acquire(timeout=WRITE_SECONDS_MAX):
            try:
                while time.monotonic() < deadline:
                    if position != replica.position:
                        position, outcome = decide()
                    if not outcome.records or replica.append(node, position, outcome.records):
                        return outcome.response
            finally:
                self._write_lock.release()
        raise Problem(503, "too many other changes of the registry are in progress; try again")


def route(method: str, path: str) -> tuple[Handler, dict[str, str]]:
    """Return the handler of a request, and the decoded parameters in its path."""
    # A match is (handlers by HTTP method, percent-encoded path parameters by name).
    match = _ROUTER.find("/" + path.strip("/"))
    if match is None:
        advice = "; in the name of a subject, write a slash as %2F" * ("subjects/" in path)
        raise RegistryError(Code.NOT_FOUND, f"HTTP 404 Not Found{advice}")
    handler = match[0].get("GET" if method == "HEAD" else method)
    if handler is None:
        message = f"HTTP 405 Method Not Allowed; this path accepts {', '.join(match[0])}"
        raise RegistryError(Code.METHOD_NOT_ALLOWED, message)
    segments = {name: unquote(text) for name, text in match[1].items()}
    if segments.get("subject") in (":.:", ":.") and match[0] in (_CONFIG_HANDLERS, _MODE_HANDLERS):
        del segments["subject"]  # the settings of the default context are those of the registry
    if "subject" in segments:
        segments["subject"] = _decode_subject(match[1]["subject"])
    return handler, segments


def _decode_subject(encoded: str) -> str:
    """Decode and check the name of a subject. `:.:orders` means `orders` in the default context."""
    try:
        name = unquote(encoded, errors="strict").removeprefix(":.:")
    except UnicodeDecodeError:
        name = ""
    if not 0 < len(name) <= SUBJECT_CHARACTERS_MAX or _CONTROL_CHARACTERS.search(name):
        raise RegistryError(
            Code.INVALID_SUBJECT,
            f"The specified subject '{encoded[:100]}' is not valid. Use 1 to "
            f"{SUBJECT_CHARACTERS_MAX} characters in UTF-8, and no control characters.",
        )
    return name


class _NodeRightsChecker:
    """Implements `call.RightsChecker` by asking the node.

    It releases the replica's lock during each call, so that other requests can use the state.
    """

    def __init__(self, user: UserRequest, replica: RegistryStateCopy) -> None:
        self._user = user
        self._replica = replica

    def permitted(self, operation: Operation, subjects: Sequence[str]) -> list[str]:
        if self._user.node.request.has_all_rights:
            return [*subjects]
        with self._replica.unlocked():
            if len(subjects) > 1:
                return self._user.permitted(operation, ResourceType.SUBJECT, subjects)
            return [
                subject
                for subject in subjects
                if self._user.may(operation, ResourceType.SUBJECT, subject)
            ]

    def require(self, operation: Operation, subject: str | None) -> None:
        if self._user.node.request.has_all_rights:
            return
        with self._replica.unlocked():
            if subject is None:
                self._user.require(operation, ResourceType.CLUSTER)
            else:
                self._user.require(operation, ResourceType.SUBJECT, subject)
