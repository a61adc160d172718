"""Change the settings of resources, for IncrementalAlterConfigs and AlterConfigs.

Each resource has its own result. Either all of its changes are applied, or none. The controller
validates the changes, since only the controller processes concurrent requests in one order. This
module makes the checks that need no state. It also checks a group's settings against the bounds in
this broker's settings file (group_bounds.py), and a topic's against the topic policy
(topic_policy.py). Log levels are not cluster metadata, so they change only in this process.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from broker.api.configs.loggers import alter_loggers
from broker.api.configs.resources import BROKER_LOGGER_TYPE, check_name, resource_kind_of
from broker.api.configs.tiering import Broker, check_tiering
from broker.control.commands import await_controller
from controller.decisions.bounds import check_item_count
from controller.metadata.state import GROUP, TOPIC
from ottla.core.configs.config_changes import ConfigChange
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from storage.process.slicing import paced
lazy from broker.api.configs.group_bounds import GroupBounds
lazy from broker.api.configs.topic_policy import TopicPolicy
lazy from broker.control.client import ControllerClient

CONTROLLER_TIMEOUT_MS: Final = 30_000
"""How long a response waits for the controller. The requests have no time-out of their own."""


class Resource(Protocol):
    """A resource in a request of either API."""

    @property
    def resource_type(self) -> int: ...
    @property
    def resource_name(self) -> str: ...


@dataclass(frozen=True, slots=True)
class AlterResourceResult:
    """The result for one resource."""

    resource: Resource
    code: ErrorCode = ErrorCode.NONE
    message: str | None = None


async def alter_resources(
    controller: ControllerClient,
    bounds: GroupBounds,
    wanted: Iterable[tuple[Resource, Sequence[ConfigChange] | ProtocolError]],
    *,
    broker: Broker,
    check_access: Callable[[int, str], None],
    policy: TopicPolicy,
    replace_all: bool,
    validate_only: bool,
) -> list[AlterResourceResult]:
    """Change the resources, and return an outcome for each, in their order.

    If the request names a resource twice, both entries are refused. `wanted` pairs each resource
    with its changes, or with a ProtocolError that becomes its outcome. With `replace_all`, the
    settings that the changes omit are removed. `check_access` receives the type and the name of a
    resource, and raises a ProtocolError if the client may not alter it.

    Raises POLICY_VIOLATION if there are too many resources.
    """
    pairs = list(wanted)
    # Raise POLICY_VIOLATION if the request has too many resources.
    check_item_count(pairs, "resources")
    counts = Counter((resource.resource_type, resource.resource_name) for resource, _ in pairs)
    outcomes = []
    for resource, changes in paced(pairs):
        try:
            if counts[resource.resource_type, resource.resource_name] > 1:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST, "the request names the resource more than once"
                )
            check_access(resource.resource_type, resource.resource_name)
            if isinstance(changes, ProtocolError):
                raise changes
            kind = resource_kind_of(resource.resource_type)
            _check_changes(resource, changes)
            name = resource.resource_name
            if kind == GROUP:
                stored = broker.metadata.state.configs.get((GROUP, name), {})
                bounds.check(changes, {} if replace_all else stored)
            permitted, replaces = changes, replace_all
            if kind == TOPIC:
                permitted, replaces = policy.permitted_changes(
                    name, changes, replace_all=replace_all
                )
                changed = {change.key: change.value for change in changes}
                check_tiering(broker, name, changed, replace_all=replace_all)
            if resource.resource_type != BROKER_LOGGER_TYPE:
                change = controller.configs.alter(
                    kind,
                    name,
                    permitted,
                    replace_all=replaces,
                    validate_only=validate_only,
                    timeout_ms=CONTROLLER_TIMEOUT_MS,
                )
                await await_controller(change, CONTROLLER_TIMEOUT_MS)
            elif replace_all:
                raise ProtocolError(
                    ErrorCode.INVALID_REQUEST, "only IncrementalAlterConfigs changes loggers"
                )
            else:
                alter_loggers(broker.node_id, name, changes, validate_only=validate_only)
        except ProtocolError as error:
            outcomes.append(AlterResourceResult(resource, error.code, error.message))
        else:
            outcomes.append(AlterResourceResult(resource))
    return outcomes


def response_entries[EntryT](
    outcomes: Iterable[AlterResourceResult],
    make_entry: Callable[[int, str | None, int, str], EntryT],
) -> list[EntryT]:
    """Return the outcomes as entries of a response.

    `make_entry` creates an entry from a code, a message, and the type and name of the resource.
    """
    return [
        make_entry(
            int(outcome.code),
            outcome.message,
            outcome.resource.resource_type,
            outcome.resource.resource_name,
        )
        for outcome in paced(outcomes)
    ]


def _check_changes(resource: Resource, changes: Sequence[ConfigChange]) -> None:
    """Raise a ProtocolError for an invalid resource name, too many changes, or a repeated
    setting.
    """
    check_name(resource.resource_type, resource.resource_name)
    check_item_count(changes, "settings")
    counts = Counter(change.key for change in changes)
    duplicates = [key for key, count in counts.items() if count > 1]
    if duplicates:
        raise ProtocolError(
            ErrorCode.INVALID_REQUEST, f"{shown(duplicates[0])} is given more than once"
        )
