"""`ottla restore`: restore a cluster or a topic from the archive, or import Kafka's log
directories.

The *archive* is the folder or bucket with a cluster's backups, and a *restore point* is a
consistent state in it. With `--from-kafka`, the directories of a stopped Kafka cluster are first
*converted*: they are written to the archive, and then restored from there.

Retention is suspended in a restored topic until an operator *releases* the topic with `ottla backup
release`.
"""

from __future__ import annotations

import time
from dataclasses import asdict, replace
from pathlib import Path
from typing import Annotated, Final

import typer

from ottla.cli.handover import reexec_for_server_code
from ottla.cli.nodes.up import parse_setting, started_cluster
from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.folder import DEFAULT_DATA, DataOption, chosen_cluster
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.recovery.backup import ClusterIdOption, readable_archive
from ottla.cli.recovery.offline_archive import offline_archive
from ottla.cli.terminal import next_steps
from ottla.cli.terminal.backup_view import counted, print_plan
from ottla.cli.terminal.output import note, print_json, say
from ottla.cli.terminal.progress import ProgressLine, bytes_bar, bytes_progress
from ottla.cli.terminal.status_view import spinner
from ottla.client.settings import target
from ottla.core.backoff import Backoff
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from ottla.core.health.problems import named
from ottla.core.identifiers import uuid_text
from ottla.core.text.units import bytes_text
from ottla.protocol.calls.backup import RestorePlan, RestoreRequest
from ottla.tools.local.archive import URL_SETTING, create_archive
from ottla.tools.local.plan import DEFAULT_BROKERS
lazy from ottla.client.admin import Admin
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.tools.local.cluster import LocalCluster

POLL_SECONDS_MAX: Final = 0.5
_NEW_CLUSTER_PANEL: Final = "A new cluster on this machine"


def restore(
    context: typer.Context,
    directories: Annotated[
        list[Path] | None,
        typer.Argument(
            metavar="[DIR]...",
            help="With --from-kafka: the log directories of all brokers and controllers.",
            show_default=False,
        ),
    ] = None,
    point: Annotated[
        str | None,
        typer.Option(
            "--point", metavar="NAME", help="The restore point with this name or generation."
        ),
    ] = None,
    at: Annotated[
        str | None,
        typer.Option(
            "--time",
            metavar="TIME",
            help="The latest restore point up to this time, such as 2026-01-31T12:00:00+01:00 or "
            "-2h.",
        ),
    ] = None,
    cluster_id: ClusterIdOption = None,
    topic: Annotated[
        str | None, typer.Option("--topic", metavar="TOPIC", help="Restore only this topic.")
    ] = None,
    new_name: Annotated[
        str | None, typer.Option("--as", metavar="NAME", help="Another name for that topic.")
    ] = None,
    download: Annotated[
        bool,
        typer.Option(
            "--download",
            help="Copy all records to the brokers, instead of reading old ones from the archive.",
        ),
    ] = False,
    join: Annotated[
        bool,
        typer.Option(
            "--join",
            help="With --download: let a new cluster back up to this archive. Otherwise it only "
            "reads the archive, as for a drill.",
        ),
    ] = False,
    allow_partial: Annotated[
        bool,
        typer.Option(
            "--allow-partial",
            help="Accept a point that lacks the last records of some partitions, or some objects.",
        ),
    ] = False,
    from_kafka: Annotated[
        bool,
        typer.Option(
            "--from-kafka",
            help="Copy a stopped Apache Kafka cluster into the archive, and restore it. Its "
            "directories are not changed.",
        ),
    ] = False,
    archive: Annotated[
        str | None,
        typer.Option(
            "--archive",
            metavar="DIR-OR-URL",
            help="First start a cluster with this archive in the folder of --data.",
            rich_help_panel=_NEW_CLUSTER_PANEL,
        ),
    ] = None,
    brokers: Annotated[
        int | None,
        typer.Option(
            "--brokers",
            "-n",
            min=1,
            max=99,
            help="Number of brokers (3).",
            rich_help_panel=_NEW_CLUSTER_PANEL,
        ),
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            "-p",
            min=1,
            max=65535,
            help="Port of the first (9092).",
            rich_help_panel=_NEW_CLUSTER_PANEL,
        ),
    ] = None,
    settings: Annotated[
        list[str] | None,
        typer.Option(
            "--set", help="A setting, KEY=VALUE. Repeatable.", rich_help_panel=_NEW_CLUSTER_PANEL
        ),
    ] = None,
    secure: Annotated[
        bool,
        typer.Option("--secure", help="As for 'ottla up'.", rich_help_panel=_NEW_CLUSTER_PANEL),
    ] = False,
    data: DataOption = DEFAULT_DATA,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Restore a whole cluster into an empty one, or one topic into any.

    Without --point and --time, the latest complete restore point is used. Nothing that exists is
    overwritten. The command waits until all restored topics serve.

    Examples:

      ottla restore --archive ~/backup --data restored

      ottla restore --topic orders --as orders-old --time 2026-01-31T12:00:00Z

      ottla restore --archive ~/backup --from-kafka /var/lib/kafka-*
    """
    executed = is_executed(dry_run, execute, by_default=True)
    request = RestoreRequest(
        cluster_id=cluster_id,
        point_name=point,
        timestamp_ms=None if at is None else _parse_time_ms(at),
        topic=topic,
        new_name=new_name,
        is_download=download,
        is_joining=join,
        allows_partial=allow_partial,
        is_dry_run=not executed,
    )
    _check_request(request, directories or [], from_kafka=from_kafka)
    node_settings = dict(map(parse_setting, settings or []))
    if archive is None:
        if brokers or port or node_settings or secure:
            raise typer.BadParameter(
                "--brokers, --port, --set and --secure describe a new cluster: add --archive"
            )
        if directories:
            reexec_for_server_code()
        _, cluster = chosen_cluster(context, data, bootstrap)
        url = _archive_of_empty_cluster(cluster) if directories else ""
    # `target.typed` has the connection options that the user typed.
    elif bootstrap is not None or target.typed.keys() & {"bootstrap", "cluster"}:
        raise typer.BadParameter(
            "--archive starts a new cluster, and a running one restores from its own archive: "
            "leave out --archive, or --bootstrap and --cluster"
        )
    else:
        url = readable_archive(archive, None)
    is_new = archive is not None and _is_new_cluster(data, url)
    if directories:
        request = _convert_kafka_logs(
            directories, url, request, is_new=is_new, json_output=json_output
        )
        if not executed:
            return
    if is_new or (archive is not None and not executed):
        # Plan before a cluster is started. Otherwise a wrong restore point name or time would leave
        # an empty cluster running.
        plan = offline_archive().plan(url, request, brokers or DEFAULT_BROKERS)
        if not executed:
            _print_dry_run(plan, json_output)
            return
    if archive is not None:
        with started_cluster(
            data,
            brokers,
            port,
            node_settings,
            {URL_SETTING: url},
            detach=True,
            secure=secure,
            quiet=json_output,
        ) as (local, _):
            cluster = target.Target(local.plan.bootstrap, local.security)
        note(f"The cluster in {data} runs at {cluster.bootstrap}.")
    with common.admin(cluster) as admin:
        with spinner("Reading the restore point", quiet=json_output):
            plan = _start_restore(admin, request)
        if topic is not None and point is None and at is None:
            _warn_of_newer_copy(admin, topic, plan)
        if not executed:
            _print_dry_run(plan, json_output)
            return
        if not json_output:
            print_plan(plan)
        topic_ids = _topic_ids(admin)
        _check_topics_not_deleted(admin, _wait_for_restore(admin, plan), topic_ids)
    if json_output:
        print_json({**asdict(plan), "bootstrap": cluster.bootstrap, "executed": True})
    else:
        _print_next_steps(plan, cluster.bootstrap, None if archive is None else data)


def _parse_time_ms(text: str) -> int:
    moment = units.moment(text, "--time")
    if (local := units.as_local_time(text)) is not None:
        fault = (
            f"'{text}' has no time zone; write {local.replace(tzinfo=None).isoformat()}Z for UTC, "
            f"or {local.isoformat()} for the zone of this machine"
        )
    elif units.is_future(moment):
        fault = f"'{text}' is in the future; check its zone, or leave --time out"
    else:
        units.note_reading(text, moment)
        return moment.timestamp_ms
    raise typer.BadParameter(fault, param_hint="--time")


def _check_request(request: RestoreRequest, directories: list[Path], *, from_kafka: bool) -> None:
    if request.point_name is not None and request.timestamp_ms is not None:
        raise typer.BadParameter("--point and --time exclude each other")
    if request.new_name is not None and request.topic is None:
        raise typer.BadParameter("--as needs --topic")
    if "" in (request.point_name, request.topic, request.new_name, request.cluster_id):
        raise typer.BadParameter("--point, --topic, --as and --cluster-id cannot be empty")
    if directories and not from_kafka:
        raise typer.BadParameter(
            f"'{directories[0]}' needs an option before it: --topic, --point, --archive or "
            "--from-kafka"
        )
    if from_kafka and not directories:
        raise typer.BadParameter("--from-kafka needs the log directories of the Kafka cluster")
    choices = (request.point_name, request.timestamp_ms, request.cluster_id, request.topic)
    if from_kafka and any(choice is not None for choice in choices):
        raise typer.BadParameter(
            "--from-kafka restores the whole cluster as it stopped: leave out --point, --time, "
            "--cluster-id and --topic"
        )


def _archive_of_empty_cluster(cluster: target.Target) -> str:
    """Return the URL of the cluster's archive. Raises OttlaError unless the cluster is empty.

    The broker would also refuse to restore into a cluster that has topics. It would do so only
    after Kafka's directories are converted, which may take hours.
    """
    with common.admin(cluster) as admin:
        url = admin.backup_status().url
        if names := {topic.name for topic in admin.list_topics()}:
            broker_id = admin.describe_cluster().brokers[0].broker_id
            broker = ConfigResource(ResourceKind.BROKER, str(broker_id))
            names -= {entry.value for entry in admin.describe_configs(broker, ["audit.log.topic"])}
    if names:
        raise OttlaError(
            f"Kafka's cluster is restored only into an empty one, and this cluster has "
            f"{named('topic', sorted(names))}; start a new one with --archive and --data"
        )
    return url


def _is_new_cluster(data: Path, url: str) -> bool:
    """Return whether the folder `data` contains no cluster yet.

    Raises OttlaError if it contains a cluster that does not use the archive at `url`. A cluster
    that uses this archive is accepted, so that the command can be repeated.
    """
    existing = LocalCluster.load(data)
    if existing is not None and existing.plan.settings.get(URL_SETTING) != url:
        raise OttlaError(
            f"the folder {data} has a cluster that does not use this archive; choose a new folder "
            "with --data"
        )
    return existing is None


def _convert_kafka_logs(
    directories: list[Path], url: str, request: RestoreRequest, *, is_new: bool, json_output: bool
) -> RestoreRequest:
    """Write Kafka's directories to the archive, and return the request that restores them."""
    if is_new and not request.is_dry_run:
        create_archive(url)
    with bytes_progress("Converting") as on_progress:
        result = offline_archive().convert(
            directories, None if request.is_dry_run else url, on_progress
        )
    if json_output and request.is_dry_run:
        print_json({**asdict(result), "manifest_key": None, "executed": False})
    else:
        show = note if json_output else say
        show(
            f"Kafka's cluster {result.cluster_id} has {counted(result.topic_count, 'topic')}, "
            f"{counted(result.partition_count, 'partition')} and "
            f"{bytes_text(result.records_bytes)}."
        )
        if result.notes:
            show("Not carried over:" + "".join(f"\n  {sentence}" for sentence in result.notes))
        if request.is_dry_run:
            show("Nothing was changed.")
    return replace(request, cluster_id=result.cluster_id, is_download=True, is_joining=True)


def _start_restore(admin: Admin, request: RestoreRequest) -> RestorePlan:
    """Ask the cluster to begin the restore, or only to plan it in a dry run."""
    try:
        return admin.restore(request)
    except KeyboardInterrupt:
        if not request.is_dry_run:
            note("If the restore has begun, the cluster continues it; see 'ottla backup status'.")
        raise
    except ProtocolError as error:
        is_whole = request.topic is None
        if is_whole and error.code is ErrorCode.RESOURCE_NOT_FOUND and admin.list_topics():
            raise OttlaError(
                "this cluster has topics, and a whole cluster is restored only into an empty one; "
                "restore one topic with --topic, or start a new cluster with --archive and a new "
                f"folder for --data. Also, {error.message}"
            ) from None
        raise


def _warn_of_newer_copy(admin: Admin, name: str, plan: RestorePlan) -> None:
    """Warn if the topic was deleted after the restore point, and can still be undeleted.

    Undeleting the topic would also bring back the records that are newer than the restore point.
    """
    try:
        deleted = admin.list_deleted_topics()
    except OttlaError:
        return  # A user may restore without being allowed to list deleted topics.
    for topic in deleted:
        if (
            topic.name == name
            and topic.deleted_timestamp_ms > plan.timestamp_ms
            and not topic.is_erased
        ):
            undelete = next_steps.command(
                "topic", "undelete", name, f"--id={uuid_text(topic.topic_id)}", "--as", "NAME"
            )
            note(
                f"warning: {name} was deleted after this restore point, so its last records may be "
                f"missing. The cluster still keeps all of them for a while: {undelete}"
            )


def _wait_for_restore(admin: Admin, plan: RestorePlan) -> set[str]:
    """Show the progress until all topics of the plan are restored.

    Returns the topics that the brokers have stopped reporting, because somebody released or deleted
    them.
    """
    names = {topic.name for topic in plan.topics}
    line = ProgressLine()
    reported_errors: set[str] = set()
    backoff = Backoff(first_ms=50, max_ms=int(1000 * POLL_SECONDS_MAX))
    try:
        while True:
            topics = [topic for topic in admin.restore_progress() if topic.name in names]
            for topic in topics:
                if topic.error is not None and topic.error not in reported_errors:
                    reported_errors.add(topic.error)
                    line.end()
                    note(f"Topic {topic.name} waits: {topic.error}")
            pending = sum(not topic.is_finished for topic in topics)
            done_bytes = sum(topic.downloaded_bytes for topic in topics)
            total_bytes = sum(topic.total_bytes for topic in topics)
            if topics:
                bar = f"{bytes_bar(done_bytes, total_bytes)}  " if total_bytes else ""
                line(f"{bar}{len(topics) - pending} of {counted(len(names), 'topic')} restored")
            if not pending:
                return names - {topic.name for topic in topics}
            time.sleep(backoff.next_delay_seconds())
    except KeyboardInterrupt, OttlaError:
        line.end()
        note("The cluster continues by itself; 'ottla backup status' shows the progress.")
        raise
    finally:
        line.end()


def _topic_ids(admin: Admin) -> dict[str, bytes]:
    return {topic.name: topic.topic_id for topic in admin.list_topics(internal=True)}


def _check_topics_not_deleted(admin: Admin, names: set[str], ids_before: dict[str, bytes]) -> None:
    """Raise OttlaError if one of the topics in `names` was deleted during the restore.

    The brokers stop reporting a restore when its topic is released or deleted. A released topic
    still has the id that it has in `ids_before`. Comparing only names would not be enough, because
    a client may have created a deleted topic again.
    """
    if not names:
        return
    unchanged_names = {name for name, _ in ids_before.items() & _topic_ids(admin).items()}
    if missing := sorted(names - unchanged_names):
        raise OttlaError(
            f"the restore of {named('topic', missing)} is not confirmed: somebody has deleted the "
            "topic, or has released one that you may not describe; see 'ottla topic list'"
        )


def _print_dry_run(plan: RestorePlan, json_output: bool) -> None:
    if json_output:
        print_json({**asdict(plan), "executed": False})
    else:
        print_plan(plan)
        say("Nothing was changed.")


def _print_next_steps(plan: RestorePlan, bootstrap: str, data: Path | None) -> None:
    say(f"Restored {counted(len(plan.topics), 'topic')} at {bootstrap}. Next:")
    if data is not None:
        # The shell lines below select the folder, so the suggested commands need no --data.
        next_steps.own_options.pop("data", None)
        for line in next_steps.shell_setup(data):
            say(f"  {line}")
    names = [topic.name for topic in plan.topics if not topic.name.startswith("__")]
    if names:
        say(f"  {next_steps.command('consume', names[0], '--to-end')}  # check the records")
    # Without a name, the command would also release topics that nobody has checked yet.
    to_release = [plan.topics[0].name] if len(plan.topics) == 1 else []
    say(f"  {next_steps.command('backup', 'release', *to_release)}  # let retention apply again")
