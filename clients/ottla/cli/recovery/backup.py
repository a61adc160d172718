"""`ottla backup`: shows and manages the archive and its restore points.

The *archive* is the folder or bucket to which a cluster uploads its records. Several clusters may
share one. A *restore point* is a consistent state in the archive, from which topics can be
restored. It is identified by a number, its *generation*, and it expires unless it has a name.

Retention is suspended in a restored topic until an operator *releases* the topic. To *retire* a
cluster is to delete all its restore points.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import Annotated, Final

import typer

from ottla.cli.handover import reexec_for_server_code
from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.recovery.offline_archive import offline_archive
from ottla.cli.terminal import next_steps
from ottla.cli.terminal.backup_view import counted, expiry_text, moment, print_points, print_status
from ottla.cli.terminal.output import fail, print_json, say, suggest
from ottla.cli.terminal.progress import bytes_progress
from ottla.cli.terminal.status_view import spinner
from ottla.core.text.units import bytes_text
from ottla.protocol.calls.backup import BackupStatus, RestorePoint
lazy from ottla.client.inspection.plan_basis import StalePlanError, unchanged_topics
lazy from ottla.tools.local.archive import archive_url

app = typer.Typer(
    no_args_is_help=True, help="Show and check the backup, and keep or forget restore points."
)

RELEASED_AT_ONCE: Final = 100
"""The most topics that one request releases. More names might not fit into the request."""
_REPAIR_WARNING: Final = (
    "A repair cannot be undone, even if the objects return. If a copy or the bucket's earlier "
    "versions have them, bring them back instead."
)

NameArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name of the restore point.")]
ArchiveOption = Annotated[
    str | None,
    typer.Option(
        "--archive",
        metavar="DIR-OR-URL",
        help="Read this archive without a cluster. Default: that of the running cluster.",
    ),
]
ClusterIdOption = Annotated[
    str | None,
    typer.Option(
        "--cluster-id",
        metavar="ID",
        help="The cluster that wrote the restore points, if the archive has several.",
    ),
]


@app.command()
def status(bootstrap: BootstrapOption = None, json_output: JsonOption = False) -> None:
    """Show the age of the latest restore point, restores, and problems.

    The exit code is 1 if the archive has a problem.
    """
    with common.admin(bootstrap) as admin:
        backup, restores = admin.backup_status(), admin.restore_progress()
    if json_output:
        print_json({**asdict(backup), "restores": [asdict(restore) for restore in restores]})
    else:
        print_status(backup, restores)
    if backup.problems:
        raise typer.Exit(1)


@app.command("list")
def list_points(
    archive: ArchiveOption = None,
    cluster_id: ClusterIdOption = None,
    shows_all: Annotated[
        bool, typer.Option("--all", help="Also show the older points that have no name.")
    ] = False,
    expired: Annotated[
        bool, typer.Option("--expired", help="Show this cluster's points that can be undeleted.")
    ] = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List the restore points of all clusters in the archive.

    Examples:

      ottla backup list

      ottla backup list --archive s3://backups/ottla
    """
    if expired and (archive or cluster_id):
        raise typer.BadParameter("--expired excludes --archive and --cluster-id")
    if expired:
        with common.admin(bootstrap) as admin:
            points = [*admin.backup_status().expired_points]
    elif archive is None:
        with common.admin(bootstrap) as admin:
            points = admin.list_restore_points(cluster_id)
    else:
        url = readable_archive(archive, bootstrap)
        points = offline_archive().list_points(url, cluster_id)
    if names_only:
        print_names((point.name for point in points if point.name), json_output=json_output)
        return
    if json_output:
        print_json([asdict(point) for point in points])
    elif expired and not points:
        say("No expired restore point waits for its deletion.")
    else:
        print_points(points, shows_all=shows_all)


@app.command()
def create(
    name: NameArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Upload all that is acknowledged, and keep it as a restore point that does not expire.

    Examples:

      ottla backup create before-migration
    """
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin, spinner("Uploading", quiet=json_output):
        point = admin.create_restore_point(name, validate_only=not executed)
    if json_output:
        print_json({"name": name, **(asdict(point) if point else {}), "executed": executed})
    elif point is None:
        say(f"Would create the restore point '{name}'.")
    else:
        say(f"Created the restore point '{name}' of {moment(point.timestamp_ms)}.")
        say(f"It is kept until you run: {next_steps.command('backup', 'forget', name)}")


@app.command()
def forget(
    name: NameArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Remove the name of a restore point, which then expires like any other."""
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        point = admin.forget_restore_point(name, validate_only=True)
        subject = f"the restore point '{name}' of {moment(point.timestamp_ms)}"
        if executed and must_ask(yes):
            confirm([f"Records that only {subject} has are deleted when it expires."], "Forget it")
            current = admin.forget_restore_point(name, validate_only=True)
            if current.timestamp_ms != point.timestamp_ms:
                raise StalePlanError(f"another restore point has the name '{name}' by now")
        if executed:
            admin.forget_restore_point(name)
    if json_output:
        print_json({**asdict(point), "executed": executed})
    else:
        say(f"{'Forgot' if executed else 'Would forget'} {subject}.")


@app.command()
def verify(
    archive: ArchiveOption = None,
    cluster_id: ClusterIdOption = None,
    point: Annotated[
        str | None,
        typer.Option(
            "--point", metavar="NAME", help="Only the point with this name or generation."
        ),
    ] = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Read everything that the restore points need, and check it.

    This command reads the archive itself, so it needs the folder or the store's credentials. The
    exit code is 1 if an object is damaged or missing.
    """
    url = readable_archive(archive, bootstrap)
    with bytes_progress("Verifying") as on_progress:
        result = offline_archive().verify(url, cluster_id, point, on_progress)
    if json_output:
        print_json(asdict(result))
    else:
        for fault in result.faults:
            say(fault.sentence())
        for cluster in result.clusters:
            time_ms = cluster.newest_timestamp_ms
            newest = "" if time_ms is None else f", up to {moment(time_ms)}"
            say(
                f"Cluster {cluster.cluster_id}: "
                f"{counted(cluster.point_count, 'restore point')}{newest}."
            )
        say(
            f"Read {counted(result.point_count, 'restore point')}: "
            f"{counted(result.object_count, 'object')}, {bytes_text(result.size)}."
            + ("" if result.faults else " Nothing is damaged or missing.")
        )
    if result.faults:
        fail(f"the archive has {counted(len(result.faults), 'fault')}")
        raise typer.Exit(1)


@app.command()
def prune(
    now: Annotated[
        bool, typer.Option("--now", help="Also delete what 'ottla backup undelete' could keep.")
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Delete the objects that no restore point and no topic needs.

    The cluster also does this by itself, from time to time. The command also frees what this
    cluster keeps for one that you have retired. --now needs --execute, and also uploads the
    compacted topics anew, so that later restore points lack their deleted keys.
    """
    executed = is_executed(dry_run, execute, by_default=not now)
    with common.admin(bootstrap) as admin:
        before = admin.backup_status() if executed and now else None
        if before and must_ask(yes):
            confirm([*_retention_notes(before), "--now ends all delays."], "Delete for good")
        with spinner("Pruning", quiet=json_output):
            count = admin.prune_archive(now=now, validate_only=not executed)
        notes = _retention_notes(admin.backup_status())
        if before:
            points = admin.list_restore_points(before.cluster_id)
            notes += _older_point_notes([p for p in points if p.timestamp_ms < before.timestamp_ms])
    if json_output:
        print_json({"deleted_object_count": count, "notes": notes, "executed": executed})
        return
    if executed:
        say(f"Deleted {counted(count, 'object')}.")
    else:
        say("Would delete the objects that no restore point and no topic needs.")
    for sentence in notes:
        say(sentence)
    if now and not executed:
        say("To end all delays and delete for good, add --execute.")


def _older_point_notes(points: list[RestorePoint]) -> list[str]:
    """Return sentences about the points that a prune has left. `points` has the oldest first."""
    if not points:
        return []
    notes = [
        f"The archive keeps {counted(len(points), 'older restore point')}, back to "
        f"{moment(points[0].timestamp_ms)}. Older points may contain deleted records."
    ]
    if names := ", ".join(f"'{point.name}'" for point in points if point.name):
        notes.append(f"Named points stay until you run 'ottla backup forget NAME': {names}.")
    return notes


def _retention_notes(backup: BackupStatus) -> list[str]:
    """Return sentences about the expired points that the archive keeps, and the status's notes."""
    expired = counted(len(backup.expired_points), "expired restore point")
    return [f"{expired} can still be undeleted."] * bool(backup.expired_points) + [*backup.notes]


@app.command()
def undelete(
    subject: Annotated[
        str,
        typer.Argument(
            metavar="POINT-OR-CLUSTER",
            help="The former name or the generation of a point, or the id of a retired cluster.",
        ),
    ],
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Keep a restore point that is forgotten or has expired, or a cluster that is retired.

    That is possible for ottla.archive.delete.delay.ms. The point gets a name, and so stays.
    """
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        change = admin.undelete_backup(subject, validate_only=not executed)
    _print_changes([change], "", executed, json_output)


@app.command("take-over")
def take_over(
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Let a cluster that was copied or rolled back use its archive again.

    The cluster backs up under a new id. No restore point is deleted, and a cluster that still
    writes to the archive is not disturbed. Without --execute, nothing is changed.
    """
    executed = is_executed(dry_run, execute, by_default=False)
    with common.admin(bootstrap) as admin:
        if executed and must_ask(yes) and (changes := admin.take_over_archive(validate_only=True)):
            confirm(changes, "Take over")
        with spinner("Reading the archive", quiet=json_output):
            changes = admin.take_over_archive(validate_only=not executed)
    _print_changes(changes, "This cluster backs up to its archive already.", executed, json_output)


def _print_changes(changes: list[str], if_none: str, executed: bool, json_output: bool) -> None:
    """Print the sentences in `changes`, or `if_none` if there are none."""
    if json_output:
        print_json({"changes": changes, "executed": executed})
        return
    for change in changes or [if_none]:
        say(change)
    if changes and not executed:
        say("Nothing is changed yet. To make these changes, add --execute.")


@app.command()
def release(
    topics: Annotated[
        list[str] | None,
        typer.Argument(metavar="[TOPIC]...", help="Default: all topics whose restore is finished."),
    ] = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show what retention deletes in restored topics, and then let it apply to them."""
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        names = admin.release_restores(topics or (), validate_only=True)
        expiry_by_topic = {restore.name: restore.expired for restore in admin.restore_progress()}
        expired = {name: expiry_by_topic.get(name) for name in names}
        lines = [f"{name}: {expiry_text(expiry)}." for name, expiry in expired.items()]
        if executed and must_ask(yes):
            with unchanged_topics(admin, names):
                confirm(lines, "Release")
        elif not json_output:
            for line in lines:
                say(line)
        # Release only the topics that were shown, since another restore may have finished
        # meanwhile.
        for first in range(0, len(names) if executed else 0, RELEASED_AT_ONCE):
            admin.release_restores(names[first : first + RELEASED_AT_ONCE])
    if json_output:
        details = {name: expiry and asdict(expiry) for name, expiry in expired.items()}
        print_json({"topics": names, "expired": details, "executed": executed})
    elif names:
        say(f"Retention {'applies' if executed else 'would apply'} to {', '.join(names)}.")
    else:
        say("No finished restore waits for its release.")


@app.command()
def retire(
    cluster_id: Annotated[
        str, typer.Argument(metavar="CLUSTER-ID", help="As 'ottla backup list' shows it.")
    ],
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Delete all restore points of a cluster that is gone for good, after a delay.

    The records that this cluster has restored from it stay, until their retention ends. Without
    --execute, nothing is changed. Put -- before an id that begins with a dash.
    """
    executed, count = is_executed(dry_run, execute, by_default=False), 0
    points = f"all restore points of cluster {cluster_id}"
    with common.admin(bootstrap) as admin:
        losses = admin.preview_retirement(cluster_id)
        if executed and must_ask(yes):
            confirm([*losses, f"This deletes {points}, also those with names."], "Retire it")
        elif not json_output:
            for sentence in losses:
                say(sentence)
        if executed:
            count = admin.retire_cluster(cluster_id)
        notes = [note for note in admin.backup_status().notes if f" {cluster_id} are " in note]
    if json_output:
        print_json(
            {"deleted_object_count": count, "losses": losses, "notes": notes, "executed": executed}
        )
    elif executed:
        say(" ".join(notes) or f"Deleted {points}, and {counted(count, 'object')}.")
    else:
        say(f"Would delete {points}. To do that, add --execute.")


@app.command()
def repair(
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    yes: YesOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Give up the objects of the archive that are lost or damaged for good.

    The cluster reads the whole archive, and uploads anew what its brokers still have. Without
    --execute, the command only lists the offsets and restore points that would be lost.
    """
    executed = is_executed(dry_run, execute, by_default=False)
    with common.admin(bootstrap) as admin:
        if executed and must_ask(yes) and (changes := admin.repair_archive(validate_only=True)):
            confirm([*changes, _REPAIR_WARNING], "Repair the archive")
        with spinner("Reading the archive", quiet=json_output):
            changes = admin.repair_archive(validate_only=not executed)
    _print_changes(changes, "Nothing is damaged or missing.", executed, json_output)
    if changes and not executed and not json_output:
        say(_REPAIR_WARNING)
    if changes and executed and not json_output:
        suggest("The archive is repaired; 'ottla backup status' shows the uploads.")


def readable_archive(archive: str | None, bootstrap: str | None) -> str:
    """Return the URL of `--archive`, or else of the cluster's archive.

    Reading an archive needs the server's code, so this calls `reexec_for_server_code`.
    """
    if archive is not None and bootstrap is not None:
        raise typer.BadParameter("--archive and --bootstrap exclude each other")
    reexec_for_server_code()
    if archive is not None:
        return archive_url(archive)
    with common.admin(bootstrap) as admin:
        return admin.backup_status().url
