"""Serves the admin calls for backups and restores (`ottla.protocol.calls.backup`).

The *archive* is the folder or bucket with the cluster's backups. A *restore point* is a state of
the archive in which every transaction is whole or absent. `Work` runs a long function in slices,
between which other tasks run.

The required rights depend only on names in the request, never on the metadata (SAFETY.md, rule 26).
Reports name only the topics that the user may see.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Final, assert_never, cast

from broker.api.handlers.calls.serving import CallContext, CallHandler
from broker.api.security.access import Operation, RequiredAccess, ResourceType
from broker.api.security.visible_topics import TopicNameMasker
from controller.decisions.archive_commands import check_archive_supported, unfinished_restore_error
from ottla.core.configs.config_spec import shown
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.backup import (
    Action,
    BackupStatus,
    RestorePoint,
    RestoreRequest,
    Selection,
)
from storage.process.interpreter import import_in_thread
from storage.process.slicing import Work, paced
lazy from broker.api.handlers.services import BrokerServices
lazy from broker.archive import reports
lazy from broker.archive.service import Archive

CATCH_UP_TIMEOUT_MS: Final = 10_000
_CREATE_TOPIC_ACCESS: Final = RequiredAccess(
    Operation.CREATE, ResourceType.TOPIC, or_cluster_operation=Operation.CREATE
)


async def handle_archive_call(
    context: CallContext, arguments: Selection | RestoreRequest
) -> object:
    """Serve a call to the archive.

    The call fails with KAFKA_STORAGE_ERROR if the store fails or has a damaged object.
    """
    services, session, validate_only = context.services, context.session, context.validate_only
    action, archive = Action(context.call.action), services.archive
    if archive is None:
        raise ProtocolError(
            ErrorCode.INVALID_CONFIG,
            f"broker {services.node_id} has no archive: set ottla.archive.url on all brokers and "
            "restart them, or start a local cluster with 'ottla up --archive DIR'",
        )
    await import_in_thread("broker.archive.reports")
    if action is not Action.LIST:
        # Raise an error if the cluster's `metadata.version` is too low for the archive.
        check_archive_supported(services.metadata.state)
    selection = arguments if isinstance(arguments, Selection) else Selection()
    # Masks the names of the topics that the user may not see.
    visible = TopicNameMasker(services.authorizer, session, services.metadata.state.topic_ids)
    match action:
        case Action.STATUS:
            notes, timestamp_ms = (
                await reports.describe_cross_cluster_pins(archive),
                services.clock.timestamp_ms(),
            )
            status = await Work(
                partial(reports.backup_status, archive, services.cluster_id, timestamp_ms, notes)
            )
            return await Work(partial(_masked_status, status, visible))
        case Action.PROGRESS:
            topics = await Work(archive.restorer.progress)
            return await Work(
                lambda: [topic for topic in paced(topics) if visible.covers(topic.name)]
            )
        case Action.LIST:
            points = await reports.all_points(archive.store, selection.cluster_id)
            return await Work(partial(_masked_restore_points, points, visible))
        case Action.CREATE:
            return await _create_restore_point(archive, selection.point_name, validate_only)
        case Action.FORGET:
            return await _forget_restore_point(archive, selection.point_name, validate_only)
        case Action.PRUNE:
            if validate_only:
                return 0
            return (await archive.maintenance.prune(is_hurried=selection.is_hurried)).objects
        case Action.RETIRE:
            await archive.maintenance.retire(selection.cluster_id or "", is_trial=validate_only)
            if selection.lists_losses:
                return await archive.maintenance.retirement_losses(selection.cluster_id or "")
            return 0
        case Action.UNDELETE:
            return await archive.maintenance.undelete(selection.point_name, is_trial=validate_only)
        case Action.TAKE_OVER:
            return await archive.maintenance.take_over(is_trial=validate_only)
        case Action.REPAIR:
            return await archive.maintenance.repair(is_trial=validate_only)
        case Action.RELEASE:
            return await _release_restored_topics(services, selection.topics, validate_only)
        case Action.RESTORE:
            request = cast(RestoreRequest, arguments)
            if request.topic is not None:
                context.check_authorized(_CREATE_TOPIC_ACCESS, request.new_name or request.topic)
                if request.new_name not in (None, request.topic):
                    read = RequiredAccess(Operation.READ, ResourceType.TOPIC)
                    context.check_authorized(read, request.topic)
            is_dry_run = validate_only or request.is_dry_run
            request = replace(
                request,
                is_dry_run=is_dry_run,
                principal=session.principal,
                groups=tuple(session.groups),
            )
            return await archive.restorer.restore(request)
        case _:
            assert_never(action)


def _masked_status(status: BackupStatus, visible: TopicNameMasker) -> BackupStatus:
    """Return the status without the names of topics that the user may not see."""
    return replace(
        status,
        obstacle=status.obstacle and visible.text(status.obstacle),
        problems=tuple(map(visible.text, status.problems)),
        notes=tuple(map(visible.text, status.notes)),
        refusal=visible.text(status.refusal),
        expired_points=tuple(_masked_restore_points(status.expired_points, visible)),
    )


def _masked_restore_points(
    points: Sequence[RestorePoint], visible: TopicNameMasker
) -> list[RestorePoint]:
    """Return the restore points with hidden topic names masked in the text of what they lack."""
    return [replace(point, lacks=visible.text(point.lacks)) for point in paced(points)]


async def _find_restore_point(archive: Archive, name: str) -> RestorePoint | None:
    """Return the restore point with this name, or None. Raises if the archive is not read yet."""
    if not archive.view.is_current:
        not_read_error = ProtocolError(
            ErrorCode.NOT_CONTROLLER, "the latest manifest is not read yet"
        )
        raise archive.view.refusal or archive.view.error or not_read_error
    if (manifest := archive.view.manifest) is None:
        return None
    matching_points = (point for point in manifest.points if name and point.name == name)
    return next(
        iter(await Work(partial(reports.describe_points, manifest.cluster_id, matching_points))),
        None,
    )


async def _create_restore_point(
    archive: Archive, name: str, validate_only: bool
) -> list[RestorePoint]:
    """Create a named restore point, and return it in a list. A dry run returns an empty list."""
    if await _find_restore_point(archive, name) is not None:
        raise ProtocolError(
            ErrorCode.DUPLICATE_RESOURCE,
            f"the restore point '{shown(name)}' already exists: choose another name, or first "
            "remove it with 'ottla backup forget NAME'",
        )
    if validate_only:
        return []
    point = await archive.create_point(name)
    return reports.describe_points(point.manifest_key.partition("/")[0], [point])


async def _forget_restore_point(archive: Archive, name: str, validate_only: bool) -> RestorePoint:
    """Remove a named restore point, unless this is a dry run, and return it."""
    point = await _find_restore_point(archive, name)
    if point is None:
        raise ProtocolError(
            ErrorCode.RESOURCE_NOT_FOUND,
            f"this cluster has no restore point '{shown(name)}': 'ottla backup list' shows those "
            "that it has, and 'ottla backup retire' deletes those of a cluster that is gone",
        )
    if not validate_only:
        await archive.maintenance.forget_point(name)
    return point


async def _release_restored_topics(
    services: BrokerServices, names: tuple[str, ...], validate_only: bool
) -> list[str]:
    """Release the restored topics in `names`, or all whose restore has finished if it is empty.

    A restored topic has its retention suspended until it is released. Returns the names of the
    released topics.
    """
    await services.controller.catch_up.wait(CATCH_UP_TIMEOUT_MS)
    state = services.metadata.state
    restores = {
        state.topics[topic_id].name: restore
        for topic_id, restore in state.restores.items()
        if topic_id in state.topics
    }
    for name in names:
        if name not in restores:
            raise ProtocolError(
                ErrorCode.RESOURCE_NOT_FOUND,
                f"no restored topic '{shown(name)}' waits for its release: 'ottla backup status' "
                "shows those that do",
            )
    released_names = sorted(
        set(names) or (name for name, restore in restores.items() if restore.is_finished)
    )
    for name in released_names:
        if not restores[name].is_finished:
            raise unfinished_restore_error(name)
    if not validate_only:
        await services.controller.archive.release(
            [restores[name].topic_id for name in released_names]
        )
    return released_names


HANDLERS = tuple(
    CallHandler(call, handle_archive_call)
    for call in table.CALLS.values()
    if call.family == "archive"
)
