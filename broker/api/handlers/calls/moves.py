"""Serves the admin requests that set goals and move replicas (`ottla.protocol.calls.moves`).

A *goal* is a stored wish for the placement of replicas, such as draining a broker. The controller's
*mover* reassigns partitions to reach it. A broker's *holdings* are the partitions and folders that
it still stores. `Work` runs a long function in slices, between which other tasks run.

A goal also moves topics that the user may not describe. Results and errors name only the topics
that the user may describe.
"""

from __future__ import annotations

import json
import shlex
from functools import partial
from typing import Final

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.visible_topics import DESCRIBE_TOPIC_ACCESS, TopicNameMasker
from controller.decisions.broker_commands import check_unregistration
from controller.decisions.set_aside_commands import folder_text, folders_with_unaccepted_loss
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.text.typed_json import as_json
from ottla.protocol.calls import table
from ottla.protocol.calls.moves import Action, Arguments, Holdings
from storage.process.interpreter import compute_in_thread
from storage.process.slicing import Work, paced
lazy from broker.api.handlers.services import BrokerServices
lazy from controller.metadata.state import ClusterState

CALL_TIMEOUT_MS: Final = 25_000


async def handle_move_call(context: CallContext, arguments: Arguments) -> object:
    """Return the result of the action. A result from the controller is left as parsed JSON."""
    services, session, action = context.services, context.session, context.call.action
    await Work(partial(_check_topic_access, context, arguments))
    topics = services.metadata.state.topic_ids
    visible = TopicNameMasker(services.authorizer, session, topics, DESCRIBE_TOPIC_ACCESS)
    if action == Action.HOLDINGS:
        return await _describe_replicas_on_broker(services, visible, arguments.broker_id)
    try:
        result = await _ask_controller(services, action, arguments, context.validate_only)
    except ProtocolError as error:
        raise ProtocolError(error.code, visible.text(error.message or "")) from None
    return await Work(partial(_mask_unauthorized_topics, visible, result))


def _check_topic_access(context: CallContext, arguments: Arguments) -> None:
    """Check the user's right on each named topic: Delete for `GIVE_UP`, and otherwise Describe."""
    operation = Operation.DELETE if context.call.action == Action.GIVE_UP else Operation.DESCRIBE
    topics = {partition.topic for partition in arguments.partitions}
    topics.update(goal.topic for goal in arguments.goals if goal.topic is not None)
    for topic in paced(sorted(topics)):
        context.check_authorized(RequiredAccess(operation, ResourceType.TOPIC), topic)


async def _ask_controller(
    services: BrokerServices, action: str, arguments: Arguments, is_dry_run: bool
) -> object:
    """Send the action to the controller's mover, and return its result as parsed JSON."""
    text = await compute_in_thread(partial(json.dumps, arguments, default=as_json))
    result = await services.controller.voters.call_replica_mover(
        action, text, validate_only=is_dry_run, timeout_ms=CALL_TIMEOUT_MS
    )
    return json.loads(result)


def _mask_unauthorized_topics(visible: TopicNameMasker, value: object, field: str = "") -> object:
    """Return a result without the names of the topics that the user may not see."""
    match value:
        case dict():
            return {
                name: _mask_unauthorized_topics(visible, item, name) for name, item in value.items()
            }
        case list() if field == "command":
            # A command with a masked name would not work, so it is omitted.
            line = shlex.join(value)
            return value if visible.text(line) == line else []
        case list():
            return [_mask_unauthorized_topics(visible, item) for item in paced(value)]
        case str():
            return visible.name(value) if field == "topic" else visible.text(value)
        case _:
            return value


async def _describe_replicas_on_broker(
    services: BrokerServices, visible: TopicNameMasker, broker_id: int | None
) -> Holdings:
    """Return a broker's holdings, with the reason why it cannot be unregistered, if there is
    one.
    """
    if broker_id is None:
        raise ProtocolError(ErrorCode.INVALID_REQUEST, "holdings needs a broker")
    await services.controller.catch_up.wait(CALL_TIMEOUT_MS)
    state = services.metadata.state.copy()
    refusal = None
    try:
        await compute_in_thread(partial(check_unregistration, state, broker_id))
    except ProtocolError as error:
        refusal = visible.text(error.message or "")
    return await Work(partial(_replicas_on_broker, state, visible, broker_id, refusal))


def _replicas_on_broker(
    state: ClusterState, visible: TopicNameMasker, broker_id: int, refusal: str | None
) -> Holdings:
    partitions = [
        f"{visible.name(state.topics[partition.topic_id].name)}-{partition.index}"
        for partition in paced(state.partitions())
        if broker_id in partition.replicas
    ]
    deleted = [
        topic.name for topic, _ in state.undeletable_topics() if broker_id in topic.broker_ids
    ]
    return Holdings(
        is_registered=broker_id in state.brokers,
        partitions=tuple(partitions),
        deleted_topics=tuple(map(visible.name, paced(deleted))),
        refusal=refusal,
        set_aside=tuple(
            visible.text(folder_text(folder))
            for folder in folders_with_unaccepted_loss(state, broker_id)
        ),
    )


HANDLERS = tuple(
    CallHandler(call, handle_move_call) for call in table.CALLS.values() if call.family == "moves"
)
