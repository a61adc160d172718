"""Maps each kind of problem that `ottla doctor` reports to the section of the manual that explains
how to fix it.

Each link is a path in the repository. tests/unit/test_procedures.py checks that the sections exist.
"""

from __future__ import annotations

from typing import Final

NODE_DOWN_LINK: Final = "docs/operate/recovery.md#a-node-is-down"
NODE_NOT_READY_LINK: Final = "docs/operate/recovery.md#a-node-is-not-ready"
METRICS_LEFT_OUT_LINK: Final = "docs/reference/limits.md#active-series-are-left-out"
METRICS_CLOSED_LINK: Final = "docs/operate/monitoring.md#the-metrics-need-a-token"
RECORDS_WAIT_LINK: Final = "docs/operate/troubleshooting.md#records-wait-for-a-group"
OVERLOADED_LINK: Final = "docs/operate/recovery.md#a-broker-is-overloaded"
NO_LEADER_LINK: Final = "docs/operate/recovery.md#a-partition-has-no-leader"
NOT_IN_SYNC_LINK: Final = "docs/operate/recovery.md#replicas-are-not-in-sync"
SHARED_MACHINE_OR_RACK_LINK: Final = "docs/operate/recovery.md#replicas-share-a-machine-or-a-rack"
DISK_FULL_LINK: Final = "docs/operate/recovery.md#a-disk-is-full"
NO_CONTROLLER_LINK: Final = "docs/operate/recovery.md#no-controller-is-active"
NO_ARCHIVE_LINK: Final = "docs/operate/recovery.md#a-broker-has-no-archive"
TOPICS_WITHOUT_BACKUP_LINK: Final = "docs/operate/backup.md#choose-the-archive"
CANNOT_CONNECT_LINK: Final = "docs/operate/troubleshooting.md#a-client-cannot-connect"
ANONYMOUS_SUPER_USER_LINK: Final = "docs/deploy/security.md#if-no-administrator-can-log-in"
STALLED_MEMBER_LINK: Final = "docs/operate/troubleshooting.md#a-member-that-does-not-fetch"
HANGING_TRANSACTION_LINK: Final = "docs/develop/clients.md#a-transaction-that-stays-open"
LETTERS_EXPIRE_LINK: Final = "docs/develop/dead-letters.md#how-long-letters-stay"
UNCHECKED_PART_LINK: Final = (
    "docs/operate/troubleshooting.md#a-part-of-the-cluster-could-not-be-checked"
)
CHECKLIST_LINK: Final = "docs/operate/troubleshooting.md#the-cluster-is-not-ready-for-production"

_LINK_BY_PROBLEM_KIND: Final = {
    "disk_full": DISK_FULL_LINK,
    "disk_low": "docs/operate/recovery.md#a-disk-is-filling-up",
    "no_quorum": NO_CONTROLLER_LINK,
    "memory_short": "docs/operate/recovery.md#memory-is-short",
    "out_of_descriptors": "docs/operate/recovery.md#too-many-open-files",
    "too_many_producers": "docs/operate/recovery.md#too-many-producers",
    "too_many_idle_groups": "docs/operate/topics-and-groups.md#too-many-idle-groups",
    "internal_topic_missing": "docs/operate/recovery.md#an-internal-topic-cannot-be-created",
    "duplicate_node_id": "docs/operate/recovery.md#a-new-node-is-refused-the-same-nodeid",
    "clock_differs": "docs/operate/recovery.md#a-clock-is-wrong-or-has-jumped",
    "clock_unconfirmed": "docs/operate/recovery.md#a-clock-is-wrong-or-has-jumped",
    "certificate_refused": "docs/operate/recovery.md#clients-refuse-a-brokers-certificate",
    "broker_unreachable": "docs/operate/recovery.md#two-brokers-cannot-reach-each-other",
    "broker_isolated": "docs/operate/recovery.md#a-broker-is-isolated",
    "requests_refused": "docs/operate/recovery.md#a-broker-keeps-refusing-requests",
    "directory_missing": "docs/operate/recovery.md#partitions-have-no-leader-after-a-restart",
    "log_damaged": "docs/operate/recovery.md#the-only-copy-of-a-partition-is-damaged",
    "log_set_aside": "docs/operate/recovery.md#a-folder-ends-in--diverged",
    "undeleted_log_missing": "docs/operate/recovery.md#a-topic-was-deleted-by-mistake",
    "compaction_waits": "docs/operate/recovery.md#compaction-waits-for-a-replica",
    "background_work_fails": "docs/operate/recovery.md#background-work-keeps-failing",
    "disk_slow": "docs/operate/recovery.md#a-disk-is-slow",
    "no_space_for_journal": "docs/operate/recovery.md#a-disk-has-no-space-for-a-journal",
    "log_directory_offline": "docs/operate/recovery.md#a-disk-has-failed",
    "unknown_logs": "docs/operate/recovery.md#a-broker-reports-unknown-logs",
    "unknown_quorum": "docs/operate/recovery.md#brokers-do-not-join-new-controllers",
    "not_a_voter": "docs/operate/recovery.md#a-controller-is-not-a-voter",
    "controller_stuck": "docs/operate/recovery.md#a-controller-is-stuck",
    "metadata_removed": "docs/operate/recovery.md#the-folder-of-a-running-controller-is-gone",
    "foreign_controller": "docs/operate/recovery.md#a-controller-address-leads-to-another-cluster",
    "archive_behind": "docs/operate/recovery.md#the-archive-is-behind",
    "archive_foreign": "docs/operate/recovery.md#the-archive-belongs-to-another-cluster",
    "archive_damaged": "docs/operate/recovery.md#the-archive-is-damaged",
    "restore_stalled": "docs/operate/recovery.md#a-restore-is-stalled",
    "mirror_stopped": "docs/operate/recovery.md#a-mirror-does-not-follow-its-source",
    "mirror_behind": "docs/operate/recovery.md#a-mirror-does-not-follow-its-source",
    "mirror_source_written": "docs/operate/recovery.md#a-mirror-does-not-follow-its-source",
    "records_damaged": "docs/operate/damage.md#records-have-no-intact-copy",
    "disk_damages_data": "docs/operate/damage.md#a-disk-keeps-damaging-data",
    "scrub_overdue": "docs/operate/damage.md#a-scrub-is-overdue",
    "bytes_set_aside": "docs/operate/damage.md#a-start-has-set-bytes-aside",
    "records_lost": "docs/operate/damage.md#a-broker-has-lost-records",
    "files_replaced": "docs/operate/upgrading.md#the-files-of-a-running-node-were-replaced",
    "healing_blocked": "docs/operate/healing.md#healing-is-blocked",
    "move_paused": "docs/operate/moving.md#a-move-is-paused",
    "move_blocked": "docs/operate/moving.md#why-a-move-waits",
}


def link_for_problem_kind(kind: str) -> str | None:
    """Return the link for a value of `ProblemKind`, or None for a kind of a later release."""
    return _LINK_BY_PROBLEM_KIND.get(kind)
