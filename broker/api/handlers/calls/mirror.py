"""Passes the calls of `ottla.protocol.calls.mirror` to the broker's mirror service.

The mirror service copies topics from other clusters, through one link for each source cluster.
"""

from __future__ import annotations

from typing import Final, cast

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.permissions import PermissionChecker
from broker.api.security.visible_topics import TopicNameMasker
from controller.decisions.mirror_commands import check_mirrors_supported
from ottla.core.checks import check
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls import table
lazy from broker.mirror.calls import AdminCall

METADATA_CATCH_UP_MS: Final = 10_000
"""How long a call waits until this broker has the controller's latest metadata."""
_ACTIONS_WITHOUT_CONTROLLER: Final = ("list", "status", "verify-records", "verify-ranges")
"""The actions that use the broker's cached metadata, and so work without a controller."""
_DESCRIBE_GROUP_ACCESS: Final = RequiredAccess(
    Operation.DESCRIBE, ResourceType.GROUP, or_cluster_operation=Operation.ALTER
)


async def handle_mirror_call(context: CallContext, parsed: object) -> object:
    """Run the call's action in the mirror service. `parsed` is the call's parsed arguments."""
    services, session, action = context.services, context.session, context.call.action
    if action == "list" and not services.metadata.state.mirror_links:
        return []  # `ottla doctor` and the web console ask even without a mirror
    if action not in _ACTIONS_WITHOUT_CONTROLLER:
        await services.controller.catch_up.wait(METADATA_CATCH_UP_MS)
    # Raise an error if the cluster's `metadata.version` is too low for mirrors.
    check_mirrors_supported(services.metadata.state)
    actions = {} if services.mirror is None else (await services.mirror.load()).context.actions
    if action not in actions:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, f"a mirror has no action '{shown(action)}'")

    def arguments[T](kind: type[T]) -> T:
        check(isinstance(parsed, kind), "a call has one type of arguments", action=action)
        return cast(T, parsed)

    visible = TopicNameMasker(services.authorizer, session, services.metadata.state.topic_ids)
    call = AdminCall(
        arguments,
        is_trial=context.validate_only,
        may_see_topic=visible.covers,
        may_see_group=PermissionChecker(
            services.authorizer, session, _DESCRIBE_GROUP_ACCESS
        ).covers,
        shown=visible.text,
    )
    return await actions[action](call)


HANDLERS = tuple(
    CallHandler(call, handle_mirror_call)
    for call in table.CALLS.values()
    if call.family == "mirror"
)
