"""Sends the admin calls for backups and restores (`ottla.protocol.calls.backup`).

The *archive* is the folder or bucket with the backups, and a *restore point* is one consistent
backup in it. The methods of `Admin` that use these functions document their arguments and results.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Final

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import ConnectionLostError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.backup import (
    Action,
    BackupStatus,
    Expired,
    RestorePlan,
    RestorePoint,
    RestoreRequest,
    Selection,
    TopicProgress,
)
from ottla.protocol.calls.call import Call

WORK_MS_MAX: Final = 3_600_000
"""How long a broker may work on a call that uses the archive's store.

The limit is long because creating a restore point waits until all records are uploaded.
"""


def status(cluster: Cluster) -> BackupStatus:
    return _send_backup_call(cluster, table.ARCHIVE_STATUS, Selection())


def list_points(cluster: Cluster, cluster_id: str | None) -> list[RestorePoint]:
    selection = Selection(cluster_id=cluster_id)
    return [*_send_backup_call(cluster, table.ARCHIVE_LIST, selection)]


def create_point(cluster: Cluster, name: str, validate_only: bool) -> RestorePoint | None:
    selection = Selection(point_name=name)
    points = _send_backup_call(cluster, table.ARCHIVE_CREATE, selection, validate_only)
    return points[0] if points else None


def forget_point(cluster: Cluster, name: str, validate_only: bool) -> RestorePoint:
    """Let a named restore point expire like any other."""
    return _send_backup_call(
        cluster, table.ARCHIVE_FORGET, Selection(point_name=name), validate_only
    )


def prune(cluster: Cluster, now: bool, validate_only: bool) -> int:
    """Delete the unreferenced objects of the archive, and return their number."""
    return _send_backup_call(cluster, table.ARCHIVE_PRUNE, Selection(is_hurried=now), validate_only)


def undelete(cluster: Cluster, subject: str, validate_only: bool) -> str:
    """Cancel the pending deletion of a restore point or of a retired cluster's backups."""
    return _send_backup_call(
        cluster, table.ARCHIVE_UNDELETE, Selection(point_name=subject), validate_only
    )


def take_over(cluster: Cluster, validate_only: bool) -> list[str]:
    """Let a cluster that may only read its archive write to it, and describe the changes."""
    return [*_send_backup_call(cluster, table.ARCHIVE_TAKE_OVER, Selection(), validate_only)]


def retire(cluster: Cluster, cluster_id: str, validate_only: bool) -> int:
    """Delete the restore points of a cluster that does not exist any more."""
    result = _send_backup_call(
        cluster, table.ARCHIVE_RETIRE, Selection(cluster_id=cluster_id), validate_only
    )
    return result if isinstance(result, int) else 0


def preview_retirement(cluster: Cluster, cluster_id: str) -> list[str]:
    selection = Selection(cluster_id=cluster_id, lists_losses=True)
    losses = _send_backup_call(cluster, table.ARCHIVE_RETIRE, selection)
    assert not isinstance(losses, int)  # only a call without `lists_losses` returns a count
    return [*losses]


def repair(cluster: Cluster, validate_only: bool) -> list[str]:
    return [*_send_backup_call(cluster, table.ARCHIVE_REPAIR, Selection(), validate_only)]


def restore(cluster: Cluster, request: RestoreRequest) -> RestorePlan:
    return _send_backup_call(cluster, table.ARCHIVE_RESTORE, request, request.is_dry_run)


def release(cluster: Cluster, topics: Sequence[str], validate_only: bool) -> list[str]:
    """Let retention apply to restored topics again, and return their names."""
    selection = Selection(topics=tuple(topics))
    return [*_send_backup_call(cluster, table.ARCHIVE_RELEASE, selection, validate_only)]


def _send_backup_call[ArgumentsT, T](
    cluster: Cluster,
    call: Call[ArgumentsT, T],
    arguments: ArgumentsT,
    validate_only: bool = True,
    *,
    broker_id: int | None = None,
) -> T:
    """Send a call to `broker_id` once, or by default to the archive coordinator with retries.

    The archive coordinator is the live broker with the lowest id.
    """
    timeout_ms = None if call.action in (Action.STATUS, Action.PROGRESS) else WORK_MS_MAX

    def attempt() -> T | ProtocolError:
        if broker_id is None:
            cluster.metadata([])
        node_id = min(cluster.brokers, default=-1) if broker_id is None else broker_id
        try:
            return send_call(
                cluster.connection(node_id),
                call,
                arguments,
                validate_only=validate_only,
                timeout_ms=timeout_ms,
                if_unknown=f"broker {node_id} knows no archive; backup and restore need Ottla 0.3 "
                "or later",
            )
        except ProtocolError as error:
            if error.code is ErrorCode.KAFKA_STORAGE_ERROR:
                # Return the error so that it is not retried: the broker has already retried its
                # access to the archive.
                return error
            raise

    result = attempt() if broker_id is not None else cluster.retry(f"backup {call.action}", attempt)
    if isinstance(result, ProtocolError):
        raise result
    return result


def restore_progress(cluster: Cluster) -> list[TopicProgress]:
    """Return the progress of restores, summed over the live brokers and sorted by topic name."""

    def attempt() -> list[TopicProgress]:
        cluster.metadata([])
        if not cluster.brokers:
            raise ConnectionLostError("no broker is in the cluster at the moment")
        return _sum_progress(
            topic
            for broker_id in sorted(cluster.brokers)
            for topic in _send_backup_call(
                cluster, table.ARCHIVE_PROGRESS, Selection(), broker_id=broker_id
            )
        )

    return cluster.retry("reading the progress of restores", attempt)


def _sum_progress(reports: Iterable[TopicProgress]) -> list[TopicProgress]:
    """Combine the brokers' reports into one report for each topic."""
    sums: dict[str, TopicProgress] = {}
    for report in reports:
        subtotal = sums.get(report.name)
        sums[report.name] = (
            report
            if subtotal is None
            else replace(
                subtotal,
                is_finished=subtotal.is_finished and report.is_finished,
                downloaded_bytes=subtotal.downloaded_bytes + report.downloaded_bytes,
                total_bytes=subtotal.total_bytes + report.total_bytes,
                error=subtotal.error or report.error,
                expired=_sum_expiring_record_reports(subtotal.expired, report.expired),
            )
        )
    return [sums[name] for name in sorted(sums)]


def _sum_expiring_record_reports(first: Expired | None, second: Expired | None) -> Expired | None:
    """Add up two brokers' reports of the records that retention will delete in a restored topic."""
    if first is None or second is None:
        return first or second
    return replace(
        first,
        settings=tuple(dict.fromkeys(first.settings + second.settings)),
        examined_count=first.examined_count + second.examined_count,
        total_offsets=first.total_offsets + second.total_offsets,
        expired_offsets=first.expired_offsets + second.expired_offsets,
        expired_bytes=first.expired_bytes + second.expired_bytes,
    )
