"""The table of Ottla's own calls.

Each entry has the call's name (``/FAMILY/ACTION``), the types of its arguments and its result, the
ACL operation that it needs on the cluster, and whether it changes anything. `call.Call` describes
all fields.

Clients, the broker's authorization, the audit log and docs/reference/rights.md all follow this
table. The handlers of a family are in broker/api/handlers/calls/FAMILY.py.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final, cast

from ottla.core.health.standing import IsolationStatus
from ottla.core.reassignment.planner import Change
from ottla.core.security.acls import Operation
from ottla.protocol.calls import backup, lookups, mirror, mirror_switch, moves, scrub, user
from ottla.protocol.calls.activity import ActivityQuestion, DiskForecast, LeaderActivity
from ottla.protocol.calls.call import Call, NoArguments, Source
from ottla.protocol.calls.clients import BrokerClients
from ottla.protocol.calls.clock import ClockStatus
from ottla.protocol.calls.healing import HealingStatus

ALTER: Final = Operation.ALTER
DESCRIBE: Final = Operation.DESCRIBE

ARCHIVE_STATUS: Final = Call(
    "/archive/status", backup.Selection, backup.BackupStatus, DESCRIBE, changes=False
)
ARCHIVE_PROGRESS: Final = Call(
    "/archive/progress", backup.Selection, tuple[backup.TopicProgress, ...], DESCRIBE, changes=False
)
ARCHIVE_LIST: Final = Call(
    "/archive/list", backup.Selection, tuple[backup.RestorePoint, ...], DESCRIBE, changes=False
)
ARCHIVE_CREATE: Final = Call(
    "/archive/create", backup.Selection, tuple[backup.RestorePoint, ...], ALTER, changes=True
)
ARCHIVE_FORGET: Final = Call(
    "/archive/forget", backup.Selection, backup.RestorePoint, ALTER, changes=True
)
ARCHIVE_PRUNE: Final = Call("/archive/prune", backup.Selection, int, ALTER, changes=True)
ARCHIVE_RETIRE: Final[Call[backup.Selection, int | tuple[str, ...]]] = Call(
    "/archive/retire", backup.Selection, cast(Any, int | tuple[str, ...]), ALTER, changes=True
)
ARCHIVE_UNDELETE: Final = Call("/archive/undelete", backup.Selection, str, ALTER, changes=True)
ARCHIVE_TAKE_OVER: Final = Call(
    "/archive/take-over", backup.Selection, tuple[str, ...], ALTER, changes=True
)
ARCHIVE_REPAIR: Final = Call(
    "/archive/repair", backup.Selection, tuple[str, ...], ALTER, changes=True
)
ARCHIVE_RELEASE: Final = Call(
    "/archive/release", backup.Selection, tuple[str, ...], ALTER, changes=True
)
ARCHIVE_RESTORE: Final = Call(
    "/archive/restore",
    backup.RestoreRequest,
    backup.RestorePlan,
    ALTER,
    changes=True,
    other_rights="for one topic: CREATE on its new name, and READ on a different former name",
)

CLIENTS_BUSIEST: Final = Call(
    "/clients/busiest",
    NoArguments,
    BrokerClients,
    DESCRIBE,
    changes=False,
    reads_from=Source.BROKER,
)
CLOCK_CONFIRM: Final = Call(
    "/clock/confirm", NoArguments, ClockStatus, ALTER, changes=True, preview_right=DESCRIBE
)
CONFIRMATION_SERVE_READS: Final = Call(
    "/confirmation/serve-reads",
    NoArguments,
    IsolationStatus,
    ALTER,
    changes=True,
    reads_from=Source.BROKER,
    preview_right=DESCRIBE,
)
HEALING_STATUS: Final = Call("/healing/status", NoArguments, HealingStatus, DESCRIBE, changes=False)

MIRROR_LIST: Final = Call(
    "/mirror/list", mirror.Selection, tuple[mirror.Link, ...], DESCRIBE, changes=False
)
MIRROR_STATUS: Final = Call(
    "/mirror/status", mirror.Selection, mirror.LinkStatus, DESCRIBE, changes=False
)
MIRROR_PROMOTION: Final = Call(
    "/mirror/promotion", mirror.Selection, mirror_switch.LinkPromotion, DESCRIBE, changes=False
)
MIRROR_VERIFY: Final = Call(
    "/mirror/verify", mirror.Selection, mirror.Comparison, ALTER, changes=False
)
MIRROR_VERIFY_RECORDS: Final = Call(
    "/mirror/verify-records", mirror.RecordRange, mirror.RecordComparison, ALTER, changes=False
)
MIRROR_VERIFY_RANGES: Final = Call(
    "/mirror/verify-ranges",
    mirror.RecordRanges,
    tuple[mirror.RecordComparison, ...],
    ALTER,
    changes=False,
)
MIRROR_CREATE: Final = Call(
    "/mirror/create", mirror.LinkRequest, mirror.LinkPlan, ALTER, changes=True, has_secrets=True
)
MIRROR_UPDATE: Final = Call(
    "/mirror/update", mirror.LinkRequest, mirror.LinkPlan, ALTER, changes=True, has_secrets=True
)
MIRROR_UPDATE_LOGIN: Final = Call(
    "/mirror/update-login",
    mirror.LinkRequest,
    mirror.LinkPlan,
    ALTER,
    changes=True,
    has_secrets=True,
)
MIRROR_PAUSE: Final = Call("/mirror/pause", mirror.Selection, mirror.Link, ALTER, changes=True)
MIRROR_RESUME: Final = Call("/mirror/resume", mirror.Selection, mirror.Link, ALTER, changes=True)
MIRROR_DELETE: Final = Call("/mirror/delete", mirror.Selection, mirror.Link, ALTER, changes=True)
MIRROR_PROMOTE: Final = Call(
    "/mirror/promote", mirror_switch.SwitchRequest, mirror_switch.SwitchReport, ALTER, changes=True
)
MIRROR_FAILOVER: Final = Call(
    "/mirror/failover", mirror_switch.SwitchRequest, mirror_switch.SwitchReport, ALTER, changes=True
)
MIRROR_REVERSE: Final = Call(
    "/mirror/reverse",
    mirror_switch.ReverseRequest,
    mirror_switch.ReverseReport,
    ALTER,
    changes=True,
    has_secrets=True,
)
MIRROR_REVERSE_EXCLUDING: Final = Call(
    "/mirror/reverse-excluding",
    mirror_switch.ReverseRequest,
    mirror_switch.ReverseReport,
    ALTER,
    changes=True,
    has_secrets=True,
)

MOVES_STATUS: Final = Call(
    "/moves/status", moves.Arguments, moves.MoveStatus, DESCRIBE, changes=False
)
MOVES_HOLDINGS: Final = Call(
    "/moves/holdings", moves.Arguments, moves.Holdings, DESCRIBE, changes=False
)
MOVES_SET_GOALS: Final = Call(
    "/moves/set-goals",
    moves.Arguments,
    tuple[Change, ...],
    ALTER,
    changes=True,
    preview_right=DESCRIBE,
    other_rights="DESCRIBE on each named topic",
    arguments_bytes_max=moves.ARGUMENTS_BYTES_MAX,
)
MOVES_WITHDRAW_GOALS: Final = Call(
    "/moves/withdraw-goals",
    moves.Arguments,
    tuple[moves.Goal, ...],
    ALTER,
    changes=True,
    preview_right=DESCRIBE,
    arguments_bytes_max=moves.ARGUMENTS_BYTES_MAX,
)
MOVES_REASSIGN: Final = Call(
    "/moves/reassign",
    moves.Arguments,
    tuple[Change, ...],
    ALTER,
    changes=True,
    preview_right=DESCRIBE,
    other_rights="DESCRIBE on each named topic",
    arguments_bytes_max=moves.ARGUMENTS_BYTES_MAX,
)
MOVES_GIVE_UP: Final = Call(
    "/moves/give-up",
    moves.Arguments,
    tuple[moves.Loss, ...],
    ALTER,
    changes=True,
    preview_right=DESCRIBE,
    other_rights="DELETE on each named topic",
    arguments_bytes_max=moves.ARGUMENTS_BYTES_MAX,
)

SCRUB_STATUS: Final = Call(
    "/scrub/status",
    scrub.Arguments,
    scrub.ScrubStatus,
    DESCRIBE,
    changes=False,
    other_rights="DESCRIBE on each named topic",
)
SCRUB_START: Final = Call(
    "/scrub/start",
    scrub.Arguments,
    scrub.ScrubStatus,
    ALTER,
    changes=True,
    other_rights="DESCRIBE on each named topic",
)
SCRUB_STOP: Final = Call(
    "/scrub/stop",
    scrub.Arguments,
    scrub.ScrubStatus,
    ALTER,
    changes=True,
    other_rights="DESCRIBE on each named topic",
)
SCRUB_RESET_COUNT: Final = Call(
    "/scrub/reset-count",
    scrub.Arguments,
    scrub.ScrubStatus,
    ALTER,
    changes=True,
    other_rights="DESCRIBE on each named topic",
)
SCRUB_GIVE_UP: Final[Call[scrub.Arguments, tuple[scrub.DamagedRange, ...] | None]] = Call(
    "/scrub/give-up",
    scrub.Arguments,
    cast(Any, tuple[scrub.DamagedRange, ...] | None),
    ALTER,
    changes=True,
    other_rights="DELETE on each named topic",
)

USER_DESCRIBE: Final = Call(
    "/user/describe",
    user.UserSelection,
    tuple[user.UserStatus, ...],
    None,
    changes=False,
    other_rights="DESCRIBE on the cluster, except for oneself",
    reads_from=Source.BROKER,
    arguments_bytes_max=4 << 20,
)
USER_ALTER: Final = Call(
    "/user/alter",
    user.UserChange,
    tuple[int, ...],
    ALTER,
    changes=True,
    subject="name",
    arguments_bytes_max=1 << 19,
)
USER_CHANGE_PASSWORD: Final = Call(
    "/user/change-password",
    user.PasswordChange,
    tuple[int, ...],
    None,
    changes=True,
    other_rights="the current password; ALTER on the cluster, except for oneself",
    has_secrets=True,
    subject="name",
    arguments_bytes_max=1 << 16,
)
USER_ROTATE_PASSWORD: Final = replace(USER_CHANGE_PASSWORD, name="/user/rotate-password")
"""A change with `keep_old_ms`, which older brokers and the old form of a change would ignore."""
USER_SET_PASSWORD: Final = Call(
    "/user/set-password",
    user.PasswordAssignment,
    tuple[int, ...],
    ALTER,
    changes=True,
    has_secrets=True,
    subject="name",
)
USER_DESCRIBE_PASSWORD: Final = Call(
    "/user/describe-password",
    user.UserName,
    tuple[user.PasswordStatus, ...],
    None,
    changes=False,
    other_rights="DESCRIBE on the cluster, except for oneself",
)
USER_DESCRIBE_ACCESS: Final = Call(
    "/user/describe-access", user.UserName, user.UserAccess, ALTER, changes=False
)
USER_REMOVE_TOKENS: Final = Call(
    "/user/remove-tokens", user.UserName, tuple[int, ...], ALTER, changes=True, subject="name"
)

DELETED_LIST: Final = Call(
    "/deleted/list",
    NoArguments,
    tuple[lookups.DeletedTopic, ...],
    None,
    changes=False,
    other_rights="DESCRIBE on a topic, or DELETE on the cluster, to see that topic; also ALTER on "
    "the cluster if another user deleted it",
    reads_from=Source.METADATA,
)
HIDDEN_CHECK: Final = Call(
    "/hidden/check",
    lookups.HiddenQuestion,
    bool,
    None,
    changes=False,
    other_rights="DESCRIBE on the cluster, the group or `__transaction_state`, by the list",
    reads_from=Source.BROKER,
    arguments_bytes_max=1 << 18,
)
LOGS_ACTIVITY: Final = Call(
    "/logs/activity",
    ActivityQuestion,
    LeaderActivity,
    None,
    changes=False,
    other_rights="DESCRIBE on a topic, to see that topic",
    reads_from=Source.BROKER,
)
LOGS_FORECAST: Final = Call(
    "/logs/forecast",
    NoArguments,
    tuple[DiskForecast, ...],
    DESCRIBE,
    changes=False,
    reads_from=Source.BROKER,
)
LOGS_GAPS: Final = Call(
    "/logs/gaps",
    lookups.GapQuestion,
    tuple[lookups.PartitionGaps, ...],
    None,
    changes=False,
    other_rights="DESCRIBE on a topic, to see that topic",
    reads_from=Source.BROKER,
    arguments_bytes_max=4 << 20,
)
REGISTRY_ADDRESS: Final = Call(
    "/registry/address",
    NoArguments,
    lookups.RegistryOffer,
    None,
    changes=False,
    reads_from=Source.BROKER,
)

CALLS: Final[Mapping[str, Call[Any, Any]]] = {
    value.name: value for value in [*globals().values()] if isinstance(value, Call)
}
"""All calls above, by name."""
FAMILIES: Final = frozenset(call.family for call in CALLS.values())


def family_of(name: str) -> str | None:
    """Return the known family with which a call's name begins, or None. The call may be unknown."""
    return next((family for family in FAMILIES if name.startswith(f"/{family}/")), None)
