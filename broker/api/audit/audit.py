"""Creates the entries of the audit log from refused requests and from changes.

The router (network/router.py) passes each request handler through `Audit.wrap`, which adds auditing
to the handlers of these APIs:

- those that change something (changes.py). Their response waits until the entries are made, but not
  until they are written. The limits for waiting requests therefore also bound this work.
- those that check rights by themselves, if there is an authorizer, and those that check passwords.
- Fetch, if `audit.log.http.reads` is on.

All other handlers stay as they are, so that they cost nothing. If the dispatcher refuses a request
before its handler runs, it reports that with `note_refused`.

A *refusal* is a failed authorization or authentication, and a *right* is a permission that ACLs
grant. Each entry is passed to every `AuditQueue`, which serves one destination: the audit file or
the audit topic.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import (
    Awaitable,
    Callable,
    Container,
    Coroutine,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from functools import partial
from itertools import islice
from typing import Any, Final, TypeAlias

from broker.api.audit.audit_queue import ENTRIES_PER_CLIENT_MAX, AuditQueue
from broker.api.audit.changes import (
    CHANGE_SPECS,
    ChangedResource,
    ChangeSpec,
    changed_resources,
    has_password,
    password_additions,
    users_given_passwords,
)
from broker.api.audit.entry import (
    ACCESS_DENIED_CODES,
    AuditEntry,
    change_may_have_applied,
    truncate_text,
)
from broker.api.audit.previous import (
    read_configs,
    read_offsets,
    with_previous_configs,
    with_previous_offsets,
)
from broker.api.audit.refusals import refused_resources, resource_name_of
from broker.api.audit.rotated_file import RotatedFile
from broker.api.audit.settings import AuditSettings
from broker.api.audit.summary import attempted_user_text
from broker.api.audit.topic import AuditTopic
from broker.api.handlers.spec import HandlerSpec, Reply, RequestContext, Response
from broker.api.security.access import CLUSTER_NAME, Operation, ResourceType
from broker.api.security.permissions import AUTHORIZATION_ERROR_CODES, ENTITY_TYPES_BY_RESOURCE
from broker.api.security.sasl.authentication import State
from broker.api.security.session import Session
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.identifiers import uuid_text
from ottla.protocol.api import ApiKey
from ottla.protocol.entities import EntityType, entities
from storage.process.slicing import paced, pause
lazy from broker.api.handlers.services import BrokerServices
lazy from ottla.core.clock import Clock

logger = logging.getLogger(__name__)

_RESOURCE_TYPES_BY_CODE: Final = {
    int(code): resource
    for resource, code in AUTHORIZATION_ERROR_CODES.items()
    if resource is not ResourceType.SUBJECT  # no Kafka request names a subject
}
_TOPIC_AUTO_CREATION_RIGHT: Final = (Operation.CREATE, True)
"""The pair (`operation`, `checked_by_handler`) that marks an API whose handler may create topics on
demand.
"""
_TOPIC_CREATED_ERROR_CODES: Final = (ErrorCode.NONE, ErrorCode.LEADER_NOT_AVAILABLE)
"""The error codes that Metadata reports for a topic that it has just created."""
_LOGIN_APIS: Final = (ApiKey.SASL_HANDSHAKE, ApiKey.SASL_AUTHENTICATE)
_TOKEN_CHANGE_APIS: Final = (ApiKey.RENEW_DELEGATION_TOKEN, ApiKey.EXPIRE_DELEGATION_TOKEN)
_HTTP_API_NAME: Final = "HTTP"
"""The `api` value in entries about HTTP requests.

It is also the `Session.mechanism` of HTTP users.
"""
_ENTRIES_PER_SLICE: Final = 100
"""How many entries are made before the event loop does other work."""

ResponseObserver: TypeAlias = Callable[
    [HandlerSpec, "BrokerServices", RequestContext, Any, Any], None
]
"""A function that receives a request together with its response, or with the handler's error."""


class Audit:
    """Creates the audit entries, and passes each to all queues."""

    def __init__(self, *queues: AuditQueue, logins: bool = False, http_reads: bool = False) -> None:
        self.queues = queues
        self._audits_logins = logins
        self._audits_http_reads = http_reads

    def _add_entry(self, entry: AuditEntry) -> None:
        for queue in self.queues:
            queue.note(entry)

    def _count_lost_entries(self, count: int) -> None:
        """Count `count` events for which no entry could be made."""
        for queue in self.queues:
            queue.lost += count

    def wrap(self, spec: HandlerSpec, *, has_authorizer: bool) -> HandlerSpec:
        """Return `spec`, or a copy of it whose handler also makes audit entries."""
        change_spec = CHANGE_SPECS.get(spec.api_key)
        if change_spec is not None:
            return dataclasses.replace(
                spec, handle=partial(self._handle_and_audit_change, spec, change_spec)
            )
        if spec.api_key is ApiKey.FETCH and self._audits_http_reads:
            spec = dataclasses.replace(spec, handle=partial(self._handle_http_read, spec))
        elif spec.api_key is ApiKey.STREAMS_GROUP_HEARTBEAT:
            spec = dataclasses.replace(
                spec, handle=partial(_handle_and_observe, spec, self._audit_streams_topics)
            )
        elif _TOPIC_AUTO_CREATION_RIGHT in (
            (access.operation, access.checked_by_handler) for access in spec.access
        ):
            spec = dataclasses.replace(spec, handle=partial(self._handle_auto_creation, spec))
        if spec.api_key in _LOGIN_APIS:
            return dataclasses.replace(
                spec, handle=partial(_handle_and_observe, spec, self._audit_login)
            )
        if not has_authorizer or not any(access.checked_by_handler for access in spec.access):
            return spec
        if spec.api_key is ApiKey.FETCH:
            return dataclasses.replace(spec, handle=partial(self._handle_fetch, spec))
        return dataclasses.replace(
            spec, handle=partial(_handle_and_observe, spec, self._audit_refusals)
        )

    def audits_http_reads_of(self, session: Session) -> bool:
        """Return whether this session belongs to an HTTP user whose reads are audited."""
        return self._audits_http_reads and session.mechanism == _HTTP_API_NAME

    def note_fetch_refusals(
        self, services: BrokerServices, context: RequestContext, spec: HandlerSpec, response: Any
    ) -> None:
        """Make entries of the refusals in the response to a fetch that bypassed `wrap`."""
        if any(
            partition.error_code for topic in response.responses for partition in topic.partitions
        ):
            self._note_refusals(services, context, spec, refused_resources(response))

    def note_refused(
        self,
        services: BrokerServices,
        context: RequestContext,
        spec: HandlerSpec,
        part: Any,
        code: ErrorCode,
    ) -> None:
        """Make entries for the `part` of a request that the dispatcher has refused.

        `part` is a request message that names the refused resources.
        """
        resource = _RESOURCE_TYPES_BY_CODE[code]
        if resource is ResourceType.CLUSTER:
            names: list[Any] = [CLUSTER_NAME]
        else:
            # `entities` collects the names in the request by their type, such as topic or group. It
            # calls `pause`, which lets other tasks run during long work.
            names_by_type = entities(part, context.api_version, pause)
            names = [
                name
                for kind in ENTITY_TYPES_BY_RESOURCE[resource]
                for name in names_by_type.get(kind, ())
            ]
        self._note_refusals(services, context, spec, ((name, code) for name in names))

    def note_refused_http(
        self, session: Session, operation: Operation, resource: ResourceType, name: str
    ) -> None:
        """Make an entry for a user whom the console or the HTTP API refused before sending a
        request.
        """
        self._add_entry(
            _http_entry(session, operation, resource, name, AUTHORIZATION_ERROR_CODES[resource])
        )

    def note_registry_change(
        self,
        session: Session,
        operation: Operation,
        resource: ResourceType,
        name: str,
        change: Mapping[str, str | int | bool | None],
        error: int = ErrorCode.NONE,
    ) -> None:
        """Make an entry for a change of a subject, or of a setting of the whole schema registry.

        `change` has a few short values, such as the version and the id, and never a schema.
        """
        shortened = {
            key: truncate_text(value) if isinstance(value, str) else value
            for key, value in change.items()
        }
        entry = _http_entry(session, operation, resource, name, error)
        self._add_entry(
            dataclasses.replace(entry, change=shortened)
            if change_may_have_applied(error)
            else entry
        )

    def note_login(self, session: Session, api: str, mechanism: str | None = None) -> None:
        """Make an entry for a login, if logins are audited. `api` is SASL_AUTHENTICATE, TLS or
        HTTP.
        """
        if self._audits_logins:
            entry = _login_or_read_entry(session, api)
            self._add_entry(dataclasses.replace(entry, mechanism=mechanism or session.mechanism))

    def note_read_http(self, session: Session, path: str) -> None:
        """Make an entry for a read of a console page or an HTTP API resource, if such reads are
        audited.
        """
        if self._audits_http_reads:
            self._add_entry(
                _login_or_read_entry(
                    session, _HTTP_API_NAME, resource_type="PATH", name=truncate_text(path)
                )
            )

    def note_refused_login(
        self,
        session: Session,
        api: ApiKey,
        reason: str,
        name: str | None = None,
        *,
        is_user: bool = False,
    ) -> None:
        """Make an entry for a client that failed to authenticate. `api` is the request that was
        refused. `name` is the name that the client tried, and `is_user` whether a user has it.
        """
        self._add_entry(
            AuditEntry(
                principal=truncate_text(session.principal),
                client_id=None if session.client_id is None else truncate_text(session.client_id),
                host=session.host,
                listener=session.listener_name,
                api=api.name,
                operation=None,
                resource_type=None,
                resource_name=None,
                error=ErrorCode.SASL_AUTHENTICATION_FAILED,
                reason=truncate_text(reason),
                attempted_user=attempted_user_text(name, is_user=is_user) if name else None,
            )
        )

    # --- APIs that change something ---

    def _handle_and_audit_change(
        self,
        spec: HandlerSpec,
        change_spec: ChangeSpec,
        services: BrokerServices,
        context: RequestContext,
        request: Any,
    ) -> Reply[Response]:
        """Call the handler of an API that changes something, and audit the result."""
        if change_spec.applies is not None and not change_spec.applies(request):
            return spec.handle(services, context, request)
        if spec.api_key in _TOKEN_CHANGE_APIS and services.tokens is not None:
            # Look up the token's id first, because the request may delete the token.
            token = services.tokens.find_by_hmac(request.hmac)
            change_spec = dataclasses.replace(change_spec, name=lambda _: token and token.token_id)
        users = users_given_passwords(spec.api_key, request)
        if users or spec.api_key is ApiKey.ALTER_USER_SCRAM_CREDENTIALS:
            state = services.metadata.state
            is_new_by_user = {user: not has_password(state, user) for user in paced(users)}
            additions = partial(password_additions, lambda: services.metadata.state, is_new_by_user)
            change_spec = dataclasses.replace(change_spec, additions=additions)
        named_request = request
        if spec.api_key is ApiKey.OFFSET_COMMIT:
            topics = [*_with_topic_names(services, request.topics)]
            named_request = dataclasses.replace(request, topics=topics)
        change_spec = _with_previous_values(change_spec, services, context, named_request)
        reply: Reply[Response] | Exception
        try:
            reply = spec.handle(services, context, request)
        except Exception as error:
            reply = error
        return self._await_and_audit_change(spec, change_spec, context, named_request, reply)

    async def _await_and_audit_change(
        self,
        spec: HandlerSpec,
        change_spec: ChangeSpec,
        context: RequestContext,
        request: Any,
        reply: Reply[Response] | Exception,
    ) -> Response:
        """Wait for the response, make the entries, and return the response."""
        response = None
        code = ErrorCode.UNKNOWN_SERVER_ERROR  # kept if the node stops before the response
        try:
            if isinstance(reply, Exception):
                raise reply
            response = await reply if isinstance(reply, Awaitable) else reply
            code = ErrorCode.NONE
            return response
        except ProtocolError as error:
            code = error.code
            raise
        finally:
            changes = changed_resources(change_spec, request, response, code)
            await self._note_changes(spec, change_spec, context, request, changes)

    async def _note_changes(
        self,
        spec: HandlerSpec,
        change_spec: ChangeSpec,
        context: RequestContext,
        request: Any,
        changes: Iterator[ChangedResource],
    ) -> None:
        """Make an entry for each changed resource. A dry run gets entries only for its refusals."""
        is_dry_run = getattr(request, "validate_only", False)
        operation = spec.access[0].operation.name if spec.access else None
        additions = change_spec.additions or (lambda _: {})
        try:
            for number, changed_resource in enumerate(change_spec.add_previous_values(changes), 1):
                if not is_dry_run or changed_resource.error in ACCESS_DENIED_CODES:
                    change = (
                        changed_resource.change | additions(changed_resource)
                        if change_may_have_applied(changed_resource.error)
                        else None
                    )
                    name = _name_text(changed_resource.name)
                    right = changed_resource.operation or operation
                    entry = _request_entry(
                        context,
                        right,
                        changed_resource.resource_type,
                        name,
                        changed_resource.error,
                        change,
                    )
                    if change_spec.is_frequent:
                        entry = dataclasses.replace(entry, series=changed_resource.places)
                    self._add_entry(entry)
                if number % _ENTRIES_PER_SLICE == 0:
                    await asyncio.sleep(0)
        except Exception:  # the change is made, and its client must get the response
            logger.exception("the audit log lacks a change by %s", context.client())
            self._count_lost_entries(1)

    def _handle_auto_creation(
        self, spec: HandlerSpec, services: BrokerServices, context: RequestContext, request: Any
    ) -> Reply[Response]:
        """Call the handler, and make entries for the topics that it creates on demand.

        Metadata creates the topics that it does not find (`auto.create.topics.enable`). The handler
        then returns a coroutine, so a response that is ready at once has created no topic.
        """
        reply = spec.handle(services, context, request)
        if isinstance(reply, Coroutine):
            existing_topics = services.metadata.state.topic_ids
            names = entities(request, context.api_version, pause).get(EntityType.TOPIC_NAME, ())
            # `paced` iterates, and lets other tasks run during a long loop.
            missing = {name for name in paced(names) if name not in existing_topics}
            if missing:
                return self._note_auto_created_topics(context, missing, reply)
        return reply

    async def _note_auto_created_topics(
        self,
        context: RequestContext,
        missing: Container[Any],
        reply: Coroutine[Any, Any, Response],
    ) -> Response:
        """Await the response, and make an entry for each `missing` topic that was created."""
        response = await reply
        for topic in paced(getattr(response, "topics", ())):
            if topic.name in missing and topic.error_code in _TOPIC_CREATED_ERROR_CODES:
                self._add_entry(
                    _request_entry(
                        context, Operation.CREATE.name, ResourceType.TOPIC.name, topic.name, 0
                    )
                )
        return response

    def _audit_streams_topics(
        self,
        spec: HandlerSpec,
        services: BrokerServices,
        context: RequestContext,
        request: Any,
        response: Any,
    ) -> None:
        """Make entries for the repartition and changelog topics that a streams group has
        created.
        """
        for name in context.created_topics:
            self._add_entry(
                _request_entry(context, Operation.CREATE.name, ResourceType.TOPIC.name, name, 0)
            )

    # --- APIs that check rights or passwords by themselves ---

    def _audit_login(
        self,
        spec: HandlerSpec,
        services: BrokerServices,
        context: RequestContext,
        request: Any,
        outcome: Any,
    ) -> None:
        """Make an entry if this SASL request has failed or has completed the login."""
        sasl = context.session.sasl
        if sasl is not None and sasl.state is State.FAILED:
            name = sasl.failed_user
            is_user = has_password(services.metadata.state, name)
            self.note_refused_login(
                context.session, spec.api_key, sasl.fault, name, is_user=is_user
            )
        elif (
            spec.api_key is ApiKey.SASL_AUTHENTICATE
            and sasl is not None
            and sasl.state is State.AUTHENTICATED
            and not getattr(outcome, "error_code", 0)
        ):
            self.note_login(context.session, spec.api_key.name)

    def _handle_http_read(
        self, spec: HandlerSpec, services: BrokerServices, context: RequestContext, request: Any
    ) -> Reply[Response]:
        """Make entries for the topics that an HTTP user reads, and call the Fetch handler.

        Each page or route that shows or searches records sends Fetch, whatever its path is.
        """
        session = context.session
        if session.mechanism == _HTTP_API_NAME:
            right = Operation.READ, ResourceType.TOPIC
            for topic in request.topics:
                topic_metadata = services.metadata.state.topics.get(topic.topic_id)
                name = topic.topic if topic_metadata is None else topic_metadata.name
                if name and services.authorizer.allows(session, *right, name):
                    self._add_entry(
                        _login_or_read_entry(
                            session, spec.api_key.name, "READ", "TOPIC", truncate_text(name)
                        )
                    )
        return spec.handle(services, context, request)

    def _handle_fetch(
        self, spec: HandlerSpec, services: BrokerServices, context: RequestContext, request: Any
    ) -> Reply[Response]:
        """Call the Fetch handler, and make entries for its refusals.

        The handler increments `services.errors.refusals` for each refusal. The response is
        inspected only if that counter has changed, which keeps ordinary fetches cheap. A fetch with
        a refusal responds at once, so `reply` is then the response itself and not a future.
        """
        refusals_before = services.errors.refusals
        reply = spec.handle(services, context, request)
        if services.errors.refusals != refusals_before:
            self._audit_refusals(spec, services, context, request, reply)
        return reply

    def _audit_refusals(
        self,
        spec: HandlerSpec,
        services: BrokerServices,
        context: RequestContext,
        request: Any,
        outcome: Any,
    ) -> None:
        """Make an entry for each resource that the response or the handler's error refuses."""
        refusals: Iterable[tuple[str | bytes, int]]
        if isinstance(outcome, ProtocolError):
            refusals = [("", outcome.code)] if outcome.code in ACCESS_DENIED_CODES else []
        else:
            refusals = refused_resources(outcome)
        self._note_refusals(
            services,
            context,
            spec,
            ((name or resource_name_of(request), code) for name, code in refusals),
        )

    def _note_refusals(
        self,
        services: BrokerServices,
        context: RequestContext,
        spec: HandlerSpec,
        refusals: Iterable[tuple[str | bytes | None, int]],
    ) -> None:
        """Make an entry for each resource (a name or a topic id) and error code.

        Refusals beyond ENTRIES_PER_CLIENT_MAX get no entry, and are counted as lost.
        """
        remaining = iter(refusals)
        for name_or_id, code in islice(remaining, ENTRIES_PER_CLIENT_MAX):
            resource = _RESOURCE_TYPES_BY_CODE.get(code)
            name = _name_text(name_or_id)
            if resource is ResourceType.CLUSTER:
                name = CLUSTER_NAME
            elif isinstance(name_or_id, bytes):
                topic = services.metadata.state.topics.get(name_or_id)
                name = name if topic is None else topic.name
            # Find the first operation that the API needs on this resource and the client lacks.
            operation = next(
                (
                    access.operation.name
                    for access in spec.access
                    if access.resource is resource
                    and not services.authorizer.allows(
                        context.session, access.operation, access.resource, name or ""
                    )
                ),
                None,
            )
            kind = None if resource is None else resource.name
            self._add_entry(_request_entry(context, operation, kind, name, code))
        self._count_lost_entries(sum(1 for _ in paced(remaining)))


def _with_previous_values(
    change_spec: ChangeSpec, services: BrokerServices, context: RequestContext, request: Any
) -> ChangeSpec:
    """Return a spec whose changes include the offsets or settings that `request` will replace."""
    match context.api_key:
        case ApiKey.OFFSET_COMMIT | ApiKey.OFFSET_DELETE:
            offsets = read_offsets(services, request)
            if offsets is None:
                return change_spec
            request_id = f"{context.session.number}-{context.correlation_id}"
            add = partial(with_previous_offsets, offsets, request_id)
        case ApiKey.ALTER_CONFIGS | ApiKey.INCREMENTAL_ALTER_CONFIGS:
            replaces_all = context.api_key is ApiKey.ALTER_CONFIGS
            configs = read_configs(services, request, replaces_all=replaces_all)
            add = partial(with_previous_configs, configs)
        case _:
            return change_spec
    return dataclasses.replace(change_spec, add_previous_values=add)


def _handle_and_observe(
    spec: HandlerSpec,
    observer: ResponseObserver,
    services: BrokerServices,
    context: RequestContext,
    request: Any,
) -> Reply[Response]:
    """Call the handler, and pass its response to `observer` as soon as it is known."""
    observe = partial(observer, spec, services, context, request)
    try:
        reply = spec.handle(services, context, request)
    except ProtocolError as error:
        observe(error)
        raise
    if isinstance(reply, Coroutine):
        return _await_and_observe(reply, observe)
    if isinstance(reply, asyncio.Future):
        reply.add_done_callback(partial(_observe_when_done, observe))
    else:
        observe(reply)
    return reply


async def _await_and_observe(
    reply: Coroutine[Any, Any, Response], observe: Callable[[Any], None]
) -> Response:
    try:
        response = await reply
    except ProtocolError as error:
        observe(error)
        raise
    observe(response)
    return response


def _observe_when_done(observe: Callable[[Any], None], reply: asyncio.Future[Any]) -> None:
    if not reply.cancelled():
        observe(reply.exception() or reply.result())


def _request_entry(
    context: RequestContext,
    operation: str | None,
    resource_type: str | None,
    name: str | None,
    error: int,
    change: Any = None,
) -> AuditEntry:
    session = context.session
    return AuditEntry(
        truncate_text(session.principal),
        None if context.client_id is None else truncate_text(context.client_id),
        session.host,
        session.listener_name,
        context.api_key.name,
        operation,
        resource_type,
        name,
        int(error),
        change=change,
    )


def _http_entry(
    session: Session, operation: Operation, resource: ResourceType, name: str, error: int
) -> AuditEntry:
    return AuditEntry(
        principal=truncate_text(session.principal),
        client_id=None,
        host=session.host,
        listener=session.listener_name,
        api=_HTTP_API_NAME,
        operation=operation.name,
        resource_type=resource.name,
        resource_name=truncate_text(name),
        error=error,
    )


def _login_or_read_entry(
    session: Session,
    api: str,
    operation: str | None = None,
    resource_type: str | None = None,
    name: str | None = None,
) -> AuditEntry:
    """Return the entry for a login or a read.

    Clients repeat these events all the time, so the entry is marked as part of a *series*, whose
    events may share one line (series.py).
    """
    is_named = session.client_id is not None and session.mechanism != _HTTP_API_NAME
    client_id = truncate_text(session.client_id or "") if is_named else None
    return AuditEntry(
        principal=truncate_text(session.principal),
        client_id=client_id,
        host=session.host,
        listener=session.listener_name,
        api=api,
        operation=operation,
        resource_type=resource_type,
        resource_name=name,
        series=(),
    )


def _with_topic_names(services: BrokerServices, topics: Iterable[Any]) -> Iterator[Any]:
    """Yield the topics of a request, with names in place of ids."""
    for topic in paced(topics):
        topic_metadata = services.metadata.state.topics.get(topic.topic_id)
        name = topic.name or (
            uuid_text(topic.topic_id) if topic_metadata is None else topic_metadata.name
        )
        yield dataclasses.replace(topic, name=name)


def _name_text(name: str | bytes | int | None) -> str | None:
    """Return a name, a topic id or a number as text."""
    if name is None:
        return None
    return uuid_text(name) if isinstance(name, bytes) else truncate_text(str(name))


def open_audit(
    settings: AuditSettings, clock: Clock, node_id: int, topic: AuditTopic | None
) -> Audit | None:
    """Open the audit log, or return None if it is off. Raises ConfigError if its file cannot be
    written.
    """
    queues = []
    if settings.file is not None:
        file = RotatedFile(settings.file, settings.file_bytes_max, settings.files_kept)

        async def write(lines: Sequence[bytes]) -> int:
            return await asyncio.to_thread(file.write, lines)

        queues.append(AuditQueue(settings.file, write, clock, node_id))
    if topic is not None:
        queues.append(AuditQueue(f"topic {settings.topic}", topic.write, clock, node_id))
    if not queues:
        return None
    return Audit(*queues, logins=settings.logins, http_reads=settings.http_reads)
