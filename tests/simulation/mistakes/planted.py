"""Planted faults that only an operator's mistake reveals: SAFETY.md, rules 21 to 26."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from broker.api.handlers import delete_topics
from broker.control.locator import ControllerLocator
from broker.control.metadata_cache import MetadataCatchUp
from broker.replication.follower.followed_partition import FollowedPartition
from broker.replication.logs import folder_cleanup
from broker.replication.logs.folder_cleanup import FolderStatus
from controller import service
from controller.active import session_streams
from controller.active.active_controller import ActiveController
from controller.decisions import broker_commands
from ottla.core.errors import ConfigError
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch
from tests.simulation.settings import MISTAKES_FROM, Settings, settings_of


def _nothing(*_: Any, **__: Any) -> None:
    """Takes the place of a check."""


def _directories_forgotten() -> list[Patch]:
    return [(broker_commands, "with_directories", lambda partition, *_: partition)]


def _committed_records_cut() -> list[Patch]:
    return [(FollowedPartition, "_check_uncommitted", _nothing)]


def _newcomer_wins() -> list[Patch]:
    return [(service, "check_id_is_free", _nothing)]


def _foreign_controller_is_fatal() -> list[Patch]:
    real = ControllerLocator.find

    async def find(self: ControllerLocator, controller_epoch_min: int) -> Any:
        found = await real(self, controller_epoch_min)
        if self._foreign_controllers:
            raise ConfigError("a controller belongs to another cluster")
        return found

    return [(ControllerLocator, "find", find)]


def _backup_accepted() -> list[Patch]:
    return [(module, "check_no_metadata_lost", _nothing) for module in (service, session_streams)]


def _unknown_logs_set_aside() -> list[Patch]:
    """Only a broker that joins the new quorum can do that, so nothing refuses it either."""
    real = folder_cleanup.folder_status_of

    def folder_status_of(*arguments: Any) -> FolderStatus:
        status = real(*arguments)
        return FolderStatus.MOVED if status is FolderStatus.UNKNOWN else status

    return [
        (folder_cleanup, "folder_status_of", folder_status_of),
        (service, "check_logs_match_metadata", _nothing),
        *_backup_accepted(),
    ]


def _stuck_controller_stays() -> list[Patch]:
    return [(ActiveController, "set_stuck", _nothing)]


def _unknown_topic_not_checked() -> list[Patch]:
    real = delete_topics._check_access

    def check_access(services: Any, context: Any, name: Any) -> None:
        if delete_topics._find_topic(services, name) is not None:
            real(services, context, name)

    return [(delete_topics, "_check_access", check_access), *_old_rights_count()]


def _old_rights_count() -> list[Patch]:
    async def wait(self: MetadataCatchUp, timeout_ms: int) -> None:
        pass

    return [(MetadataCatchUp, "wait", wait)]


def _planted(name: str, rule: str, patches: Callable[[], list[Patch]], mistake: str) -> Planted:
    def settings(seed: int) -> Settings:
        drawn = settings_of(MISTAKES_FROM + seed)
        return replace(drawn, controllers=3, mistakes=(mistake,), calm_share=1.0)

    return Planted(f"mistake: {name}", rule, patches, settings=settings)


MISTAKE_PLANTED = (
    _planted(
        "empty logs elected",
        "21: a broker without its directory has not returned",
        _directories_forgotten,
        "empty directories",
    ),
    _planted(
        "committed records cut",
        "22: a log with committed records that the leader lacks is set aside whole",
        _committed_records_cut,
        "loss accepted too early",
    ),
    _planted(
        "newcomer wins",
        "23: a registration does not replace a live one",
        _newcomer_wins,
        "id used twice",
    ),
    _planted(
        "foreign controller fatal",
        "23: a live node ignores a controller of another cluster",
        _foreign_controller_is_fatal,
        "controller of another cluster",
    ),
    _planted(
        "unknown logs set aside",
        "24: a log is stray only if the quorum knows that it was deleted or moved",
        _unknown_logs_set_aside,
        "empty controllers",
    ),
    _planted(
        "old metadata accepted",
        "24: a quorum that lacks changes which the broker has seen is refused",
        _backup_accepted,
        "old controllers",
    ),
    _planted(
        "stuck controller stays",
        "25: an active controller without progress resigns",
        _stuck_controller_stays,
        "controller's disk hangs",
    ),
    _planted(
        "unknown topic unchecked",
        "26: a request about a topic that the broker does not know needs the right too",
        _unknown_topic_not_checked,
        "reader deletes topics",
    ),
    _planted(
        "old rights count",
        "26: a forwarded request is authorized by current metadata",
        _old_rights_count,
        "reader deletes topics",
    ),
)
