"""Planted faults in the ownership of an archive, and in the delay of its deletions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from broker.archive import membership
from broker.archive.manifests import retiring, sweeping, takeover
from broker.archive.points import expiry
from storage.archive import layout
from storage.archive.store import ArchiveError
from storage.generated.archive_pb2 import Manifest, Policy
from tests.simulation.histories.settings import scripted
from tests.simulation.planted import Planted
from tests.simulation.planted_patches import Patch

_OWNED = "only the history that wrote an archive may change it"
_DELAYED = "deleting from the archive takes two steps"


def _ignored(refusal: type[ArchiveError]) -> Callable[[], list[Patch]]:
    async def check_owner(*arguments: Any, real: Any = membership.check_owner) -> bool:
        try:
            return await real(*arguments)
        except refusal:
            return False

    return lambda: [(membership, "check_owner", check_owner)]


def _later_records_inherited() -> list[Patch]:
    async def cut_at(*_: Any) -> None:
        pass

    return [(takeover, "truncate_archived_at", cut_at)]


def _ancestry_assumed() -> list[Patch]:
    return [(takeover, "last_shared_generation", lambda key, *_: layout.generation_of(key))]


def _pins_ignored() -> list[Patch]:
    async def list_pins(*_: Any) -> list[Any]:
        return []

    return [(sweeping, "list_pins", list_pins)]


def _deleted_at_expiry() -> list[Patch]:
    real = expiry.advance_expiry
    return [(expiry, "advance_expiry", lambda *arguments, **_: real(*arguments, is_hurried=True))]


def _aged_by_the_wall_clock() -> list[Patch]:
    real = expiry.advance_expiry

    def advance(manifest: Manifest, *arguments: Any, **options: Any) -> None:
        manifest.expiry_timestamp_ms = 0  # it begins anew at the manifest's wall time
        real(manifest, *arguments, **options)

    return [(expiry, "advance_expiry", advance)]


def _newest_points_expire() -> list[Patch]:
    return [(expiry, "NEWEST_POINTS_KEPT", 1)]


def _owners_delay_ignored() -> list[Patch]:
    return [(retiring, "_deletion_policy", lambda _: Policy())]


def _planted(
    name: str, rule: str, broken: Callable[[], list[Patch]], *events: str, **plan: int
) -> Planted:
    return Planted(f"histories: {name}", rule, broken, 5, lambda _: scripted(*events, **plan))


_RETIRED = ("twin", "take-over:1", "cluster lost:0", "retire:1", "prune:1")
_LATE = ("wait", "wait", "rollback", "take-over:1")
FORKED = ("wait", "stale archive", "clone:0", "wait", "take-over:0")
_PINNED = ("clone", "take-over:1", "wait", "wait")
_BRIEF = {"backup_retention_ms": 0, "delete_delay_ms": 0}

HISTORY_PLANTED = (
    _planted("twin writes", _OWNED, _ignored(membership.SharedClusterId), *_RETIRED),
    _planted("clone writes", _OWNED, _ignored(membership.DivergedHistory), *_PINNED),
    _planted("later records inherited", _OWNED, _later_records_inherited, *_LATE),
    _planted("ancestry assumed", _OWNED, _ancestry_assumed, *FORKED),
    _planted("pins ignored", _OWNED, _pins_ignored, *_PINNED),
    _planted("deleted at expiry", _DELAYED, _deleted_at_expiry, *_RETIRED),
    _planted("aged by the wall clock", _DELAYED, _aged_by_the_wall_clock, "clock ahead"),
    _planted("newest points expire", _DELAYED, _newest_points_expire, **_BRIEF),
    _planted("owner's delay ignored", _DELAYED, _owners_delay_ignored, *_RETIRED),
)
