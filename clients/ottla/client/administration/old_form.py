"""Sends Ottla's own calls inside IncrementalAlterConfigs or DescribeConfigs.

This is the *old form* of a call (`ottla.protocol.extensions`), and the only form that brokers up to
0.5.0 support. Those brokers report some conditions only in the text of an error message. This is
the only module of the client that matches such texts.

A new call needs no code here, because the function `call` can send any call by its name.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from ottla.client.configs import ConfigOperation, ResourceKind
from ottla.client.connections.connection import Connection
from ottla.client.errors import UnsupportedApiError, check_code, protocol_error
from ottla.core.errors import DecodeError, ErrorCode
from ottla.core.security.accounts import (
    CURRENT_PASSWORD,
    CUT_OFF,
    JOIN,
    LEAVE,
    USERS,
    Account,
    CutOffEffect,
)
from ottla.core.text.typed_json import encode_without_defaults, from_json
from ottla.protocol.api import ApiKey
from ottla.protocol.calls import table
from ottla.protocol.calls.call import Call, CallPendingError, NoArguments
from ottla.protocol.calls.lookups import DeletedTopic, HiddenQuestion, RegistryOffer
from ottla.protocol.calls.mirror import STILL_WORKING
from ottla.protocol.calls.user import PasswordChange, UserChange, UserSelection, UserStatus
from ottla.protocol.extensions.archive_names import TEXT_CHARACTERS_MAX, arguments_setting
from ottla.protocol.extensions.deleted_topics import LISTING, UndeletableTopic
from ottla.protocol.extensions.hidden import HIDDEN
from ottla.protocol.extensions.registry_address import LOGIN, REGISTRY, URLS
from ottla.protocol.messages.describe_configs_request import (
    DescribeConfigsRequest,
    DescribeConfigsResource,
)
from ottla.protocol.messages.describe_configs_response import (
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterableConfig,
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)
from ottla.protocol.messages.incremental_alter_configs_response import (
    IncrementalAlterConfigsResponse,
)

_UNDELETE_UNSUPPORTED_ERRORS = (
    ErrorCode.INVALID_TOPIC_EXCEPTION,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
    ErrorCode.TOPIC_AUTHORIZATION_FAILED,
)
"""The errors from a broker that does not support undeleting.

It treats the reserved name `LISTING` as an ordinary topic.
"""


def send[ArgumentsT, ResultT](
    connection: Connection,
    declared: Call[ArgumentsT, ResultT],
    arguments: ArgumentsT,
    *,
    validate_only: bool,
    timeout_ms: int | None,
    if_unknown: str,
) -> ResultT:
    """Send a call once in the old form, and return its result like `calls.send_call`."""
    if (legacy_sender := _LEGACY_SENDERS_BY_CALL.get(declared.name)) is not None:
        result: ResultT | None = legacy_sender(connection, arguments)
        if result is None:
            raise UnsupportedApiError(if_unknown)
        return result
    parsed = call(
        connection,
        declared.name,
        arguments_setting(declared.family),
        arguments,
        validate_only=validate_only,
        timeout_ms=timeout_ms,
        if_unknown=if_unknown,
    )
    return from_json(declared.result, parsed)


def call(
    connection: Connection,
    resource: str,
    setting: str,
    arguments: object,
    *,
    validate_only: bool,
    timeout_ms: int | None,
    if_unknown: str,
) -> Any:
    """Send a call, and return its parsed result.

    `arguments` is a dataclass whose fields all have defaults. Raises UnsupportedApiError with the
    text `if_unknown` if the broker does not know the resource.
    """
    text = encode_without_defaults(arguments)
    # A string in Kafka's protocol has a limited length, so the JSON is sent in pieces.
    changes = [
        AlterableConfig(setting, ConfigOperation.SET, text[start : start + TEXT_CHARACTERS_MAX])
        for start in range(0, len(text), TEXT_CHARACTERS_MAX)
    ]
    request = IncrementalAlterConfigsRequest(
        [AlterConfigsResource(ResourceKind.BROKER, resource, changes)], validate_only
    )
    entries = connection.request(
        ApiKey.INCREMENTAL_ALTER_CONFIGS, request, IncrementalAlterConfigsResponse, timeout_ms
    ).responses
    if entries and entries[0].error_code:
        message = entries[0].error_message or ""
        # A broker without this call rejects either the resource's name or the setting's name. Which
        # one it checks first depends on its release.
        if resource in message or f"{setting} cannot be changed" in message:
            raise UnsupportedApiError(if_unknown)
        if reports_pending(message):
            raise CallPendingError(message)
        subject = "" if message else f"the {resource.split('/')[1]}"
        raise protocol_error(entries[0].error_code, subject, message)
    try:
        # The broker returns the JSON result in pieces, in the fields for error messages.
        return json.loads("".join(entry.error_message or "" for entry in entries))
    except ValueError as error:
        action = resource.rpartition("/")[2]
        raise DecodeError(f"the broker's response to '{action}' is not JSON") from error


def reports_pending(message: str | None) -> bool:
    """Return whether an error message means that the call is still running.

    A newer broker can return this text too: it forwards the error if the mirror runs on a broker of
    0.5.0.
    """
    return STILL_WORKING in (message or "")


def _describe(
    connection: Connection, kind: ResourceKind, name: str, keys: list[str] | None = None
) -> DescribeConfigsResult:
    request = DescribeConfigsRequest([DescribeConfigsResource(kind, name, keys)])
    results = connection.request(ApiKey.DESCRIBE_CONFIGS, request, DescribeConfigsResponse).results
    return results[0] if results else DescribeConfigsResult()


def _describe_users(
    connection: Connection, selection: UserSelection
) -> tuple[UserStatus, ...] | None:
    result = _describe(connection, ResourceKind.BROKER, USERS, [*selection.names] or None)
    # A broker that supports this call mentions `USERS` in its authorization error. Any other broker
    # treats `USERS` as a broker id, so its error only means that the call is unsupported.
    lacks_call = result.error_code == ErrorCode.CLUSTER_AUTHORIZATION_FAILED and (
        USERS not in (result.error_message or "")
    )
    if lacks_call or result.error_code == ErrorCode.INVALID_REQUEST:
        return None
    check_code(result.error_code, "users", result.error_message)
    texts = [(entry.name, entry.value or "") for entry in result.configs]
    return tuple(
        UserStatus.of(Account.decode(name, text), CutOffEffect.decode(text)) for name, text in texts
    )


def _alter_user(connection: Connection, change: UserChange) -> tuple[int, ...] | None:
    settings = [(JOIN, group) for group in change.join] + [(LEAVE, group) for group in change.leave]
    if change.cut_off is not None:
        settings.append((CUT_OFF, "true" if change.cut_off else "false"))
    return _set_user_configs(connection, change.name, settings)


def _change_password(connection: Connection, change: PasswordChange) -> tuple[int, ...] | None:
    new = [(password.mechanism, password.salted) for password in change.new]
    return _set_user_configs(connection, change.name, [(CURRENT_PASSWORD, change.current), *new])


def _set_user_configs(
    connection: Connection, name: str, settings: Sequence[tuple[str, str]]
) -> tuple[int, ...] | None:
    """Send a user's changes as settings, and return the brokers that have not confirmed them.

    Returns None if the broker lacks the call.
    """
    configs = [AlterableConfig(key, ConfigOperation.SET, value) for key, value in settings]
    request = IncrementalAlterConfigsRequest(
        [AlterConfigsResource(ResourceKind.BROKER, USERS + name, configs)]
    )
    response = connection.request(
        ApiKey.INCREMENTAL_ALTER_CONFIGS, request, IncrementalAlterConfigsResponse
    )
    unconfirmed: list[int] = []
    for entry in response.responses:
        message = entry.error_message or ""
        if entry.error_code == ErrorCode.INVALID_REQUEST and USERS in message:
            return None
        check_code(entry.error_code, f"user '{name}'", message or None)
        unconfirmed += json.loads(message or "[]")
    return tuple(unconfirmed)


def _list_deleted_topics(connection: Connection, _: NoArguments) -> tuple[DeletedTopic, ...] | None:
    result = _describe(connection, ResourceKind.TOPIC, LISTING)
    if result.error_code in _UNDELETE_UNSUPPORTED_ERRORS:
        return None
    check_code(result.error_code, "deleted topics", result.error_message)
    topics = [UndeletableTopic.decode(entry.value or "") for entry in result.configs]
    return tuple(DeletedTopic(**topic.as_json()) for topic in topics)


def _are_resources_hidden(connection: Connection, question: HiddenQuestion) -> bool | None:
    key = f"{question.listing}:{question.subject}"
    result = _describe(connection, ResourceKind.BROKER, HIDDEN, [key])
    check_code(result.error_code, f"the list of {question.listing}", result.error_message)
    return next((entry.value == "true" for entry in result.configs if entry.name == key), None)


def _registry_address(connection: Connection, _: NoArguments) -> RegistryOffer | None:
    result = _describe(connection, ResourceKind.BROKER, REGISTRY)
    if result.error_code == ErrorCode.INVALID_CONFIG:
        check_code(result.error_code, "", result.error_message)
    entries = {entry.name: entry.value for entry in result.configs}
    if not (urls := entries.get(URLS)):
        return None
    return RegistryOffer(tuple(urls.split(",")), needs_login=entries.get(LOGIN) == "true")


_LEGACY_SENDERS_BY_CALL: Final[Mapping[str, Callable[[Connection, Any], Any]]] = {
    table.USER_DESCRIBE.name: _describe_users,
    table.USER_ALTER.name: _alter_user,
    table.USER_CHANGE_PASSWORD.name: _change_password,
    table.DELETED_LIST.name: _list_deleted_topics,
    table.HIDDEN_CHECK.name: _are_resources_hidden,
    table.REGISTRY_ADDRESS.name: _registry_address,
}
"""The calls whose old form is not the generic JSON one, with the function that sends each.

A function returns None if the broker lacks the call.
"""
