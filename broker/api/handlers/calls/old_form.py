"""The broker's adapter for calls that arrive inside IncrementalAlterConfigs or DescribeConfigs.

A call normally travels in the API OttlaCall. In the *old form*, it is disguised as a config request
for a resource with a reserved name. Clients up to 0.5.0 send this form, and so do later clients
behind some proxies. `ottla.protocol.extensions` and `ottla.core.security.accounts` describe it. A
new call needs nothing here, because `embedded_call` accepts every family.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace

from broker.api.configs.entries import SOURCE_TOPIC, node_status_entry
from broker.api.configs.resources import BROKER_TYPE
from broker.api.handlers.calls.deleted import deleted_topics
from broker.api.handlers.calls.hidden import has_hidden_entries
from broker.api.handlers.calls.serving import serve
from controller.decisions.account_commands import GROUPS_PER_PRINCIPAL_MAX
from ottla.core.configs.config_changes import ConfigOperation
from ottla.core.configs.config_spec import ConfigType
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.accounts import CURRENT_PASSWORD, CUT_OFF, JOIN, LEAVE, USERS
from ottla.core.text.typed_json import as_json, encode_without_defaults
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.lookups import HiddenQuestion
from ottla.protocol.calls.table import CALLS, USER_ALTER, USER_CHANGE_PASSWORD, family_of
from ottla.protocol.calls.user import NewPassword, PasswordChange, UserChange
from ottla.protocol.extensions.archive_names import TEXT_CHARACTERS_MAX, arguments_setting
from ottla.protocol.messages.describe_configs_response import (
    DescribeConfigsResourceResult,
    DescribeConfigsResponse,
    DescribeConfigsResult,
)
from ottla.protocol.messages.incremental_alter_configs_response import (
    AlterConfigsResourceResponse,
    IncrementalAlterConfigsResponse,
)
from ottla.protocol.messages.ottla_call_request import OttlaCallRequest
from storage.process.slicing import paced
lazy from broker.api.handlers.calls.user import user_statuses
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.api.security.session import Session
lazy from ottla.protocol.messages.describe_configs_request import DescribeConfigsResource
lazy from ottla.protocol.messages.incremental_alter_configs_request import (
    AlterConfigsResource,
    IncrementalAlterConfigsRequest,
)


def embedded_call(request: IncrementalAlterConfigsRequest) -> OttlaCallRequest | None:
    """Return the call that a request carries, or None if the request changes settings."""
    if len(request.resources) != 1:
        return None
    (resource,) = request.resources
    if resource.resource_type != BROKER_TYPE:
        return None
    if resource.resource_name.startswith(USERS):
        return _user_change_to_call(resource, request.validate_only)
    if (family := family_of(resource.resource_name)) is None:
        return None
    call = CALLS.get(resource.resource_name)
    if call is not None and call.arguments is NoArguments:
        return OttlaCallRequest(call.name, request.validate_only, b"{}")
    # The JSON arguments are split over entries that all have this setting's name.
    setting = arguments_setting(family)
    is_well_formed = all(config.name == setting for config in paced(resource.configs))
    # If the request names any other setting, the arguments stay empty. They are then refused as
    # invalid JSON.
    parts = [(config.value or "").encode() for config in paced(resource.configs) if is_well_formed]
    return OttlaCallRequest(resource.resource_name, request.validate_only, b"".join(parts))


def _user_change_to_call(resource: AlterConfigsResource, validate_only: bool) -> OttlaCallRequest:
    """Convert a change of a user to a call.

    Malformed settings become an empty change, which the handler refuses.
    """
    name, configs = resource.resource_name.removeprefix(USERS), resource.configs
    is_well_formed = len(configs) <= 2 * GROUPS_PER_PRINCIPAL_MAX and all(
        config.config_operation == ConfigOperation.SET
        and len(config.value or "") <= TEXT_CHARACTERS_MAX
        for config in configs
    )
    settings = [(config.name, config.value or "") for config in configs] if is_well_formed else []
    # A password change has the current password first, and then one entry for each mechanism.
    if settings and settings[0][0] == CURRENT_PASSWORD:
        new = tuple(NewPassword(*setting) for setting in settings[1:])
        text = encode_without_defaults(PasswordChange(name, settings[0][1], new))
        return OttlaCallRequest(USER_CHANGE_PASSWORD.name, validate_only, text.encode())
    change = UserChange(name)
    for key, value in settings:
        if key == JOIN:
            change = replace(change, join=(*change.join, value))
        elif key == LEAVE:
            change = replace(change, leave=(*change.leave, value))
        elif key == CUT_OFF and value in ("true", "false"):
            change = replace(change, cut_off=value == "true")
        else:
            change = UserChange(name)
            break
    return OttlaCallRequest(
        USER_ALTER.name, validate_only, encode_without_defaults(change).encode()
    )


async def serve_call_via_alter_configs(
    services: BrokerServices, session: Session, request: OttlaCallRequest, resource_name: str
) -> IncrementalAlterConfigsResponse:
    """Serve a call, and return its result or error in the error messages of the response.

    A long text is split over several entries of the response.
    """
    response = await serve(services, session, request)
    if response.is_unknown:
        response = replace(response, error_code=int(ErrorCode.INVALID_REQUEST))
    text = (response.error_message or "") if response.error_code else response.result.decode()
    return IncrementalAlterConfigsResponse(
        responses=[
            AlterConfigsResourceResponse(
                response.error_code,
                text[start : start + TEXT_CHARACTERS_MAX],
                BROKER_TYPE,
                resource_name,
            )
            for start in range(0, len(text) or 1, TEXT_CHARACTERS_MAX)
        ]
    )


def user_config_entries(
    services: BrokerServices, session: Session, names: Sequence[str] | None
) -> list[DescribeConfigsResourceResult]:
    """Return the groups and the cut-off (blocked access) of users, as DescribeConfigs entries."""
    about = "The groups and the cut-off of a user, as JSON."
    return [
        _entry(status.name, status.account().encode(status.effect), about)
        for status in paced(user_statuses(services, session, names or ()))
    ]


def deleted_topic_entries(
    services: BrokerServices, session: Session
) -> list[DescribeConfigsResourceResult]:
    """Return the topics that can be undeleted, as DescribeConfigs entries."""
    return [
        _entry(
            f"{topic.name}/{topic.topic_id}",
            json.dumps(as_json(topic), separators=(",", ":")),
            "A deleted topic that can be undeleted, as JSON.",
        )
        for topic in paced(deleted_topics(services, session))
    ]


def registry_address_entries(services: BrokerServices) -> list[DescribeConfigsResourceResult]:
    """Return the address of the schema registry, as DescribeConfigs entries."""
    return [
        DescribeConfigsResourceResult(
            name=name, value=value, read_only=True, config_type=ConfigType.STRING.value
        )
        for name, value in services.registry_address().items()
    ]


def _entry(name: str, value: str, documentation: str) -> DescribeConfigsResourceResult:
    return DescribeConfigsResourceResult(
        name=name,
        value=value,
        read_only=True,
        config_source=SOURCE_TOPIC,
        config_type=ConfigType.STRING.value,
        documentation=documentation,
    )


async def describe_whether_acls_hide_entries(
    services: BrokerServices, session: Session, resource: DescribeConfigsResource
) -> DescribeConfigsResponse:
    """Report whether ACLs hide entries of a list from the user (hidden.py)."""
    result = DescribeConfigsResult(
        error_message=None,
        resource_type=resource.resource_type,
        resource_name=resource.resource_name,
    )
    keys = resource.configuration_keys or []
    try:
        if len(keys) != 1:
            raise ProtocolError(ErrorCode.INVALID_REQUEST, "ask about exactly one list")
        listing, _, subject = keys[0].partition(":")
        is_hidden = await has_hidden_entries(services, session, HiddenQuestion(listing, subject))
        result.configs = [node_status_entry(keys[0], "true" if is_hidden else "false")]
    except ProtocolError as error:
        result.error_code, result.error_message = int(error.code), error.message
    return DescribeConfigsResponse(results=[result])
