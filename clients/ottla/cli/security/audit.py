"""`ottla audit`: print who changed what, from the cluster's audit topic."""

from __future__ import annotations

import json
import math
from typing import Annotated, Final, NamedTuple

import typer

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption
from ottla.cli.terminal import next_steps
from ottla.cli.terminal.output import note, say, visible
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
from ottla.core.identifiers import AUDIT_TOPIC
from ottla.core.levels import Level
from ottla.core.text.offset_lists import undo_arguments
from ottla.core.text.positions import time_text
lazy from ottla.client.admin import Admin
lazy from ottla.client.administration import features
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.client.errors import DeadlineError
lazy from ottla.core.health import problems
lazy from ottla.tools.audit.entries import Search, ShownEntry
lazy from ottla.tools.audit.log import AuditLog, Line
lazy from ottla.tools.audit.undo import UndoCollector

_TOPIC_SETTING: Final = "audit.log.topic"
_FILE_SETTING: Final = "audit.log.file"
_SETTINGS: Final = (_TOPIC_SETTING, _FILE_SETTING, "audit.log.logins", "audit.log.http.reads")


class _Settings(NamedTuple):
    topics: list[str]
    """The topics that the brokers write."""
    is_default: bool
    """Whether all brokers have the default audit log, which records only changes."""
    warnings: list[str]
    """The brokers' reports of entries that wait or were lost recently."""


def audit(
    words: Annotated[
        list[str] | None,
        typer.Argument(metavar="[WORD…]", help="Print only the entries with all these words."),
    ] = None,
    start: Annotated[
        str | None,
        typer.Option(
            "--from",
            metavar="TIME",
            help="Start at this time (-2h, yesterday, '2026-01-31 12:00' in UTC).",
        ),
    ] = None,
    until: Annotated[
        str | None, typer.Option(metavar="TIME", help="Print only entries before this time.")
    ] = None,
    topic: Annotated[
        str | None,
        typer.Option(help="Read this topic. Default: the audit.log.topic of the brokers."),
    ] = None,
    bootstrap: BootstrapOption = None,
    json_output: Annotated[
        bool, typer.Option("--json", help="Print each entry as a JSON object in a line.")
    ] = False,
) -> None:
    """Print who changed what and when, oldest first.

    Examples:

      ottla audit --from yesterday

      ottla audit topic orders

      ottla audit deleted user alice --from -7d --json
    """
    from_ms, until_ms = _timestamp_ms(start, "--from"), _timestamp_ms(until, "--until")
    if from_ms is not None and until_ms is not None and from_ms >= until_ms:
        raise typer.BadParameter("--from must be before --until")
    with units.usage_errors():
        search = Search(" ".join(words or ()))
    with common.admin(bootstrap) as admin:
        settings = _read_settings(admin) if topic is None else None
        log = _open_log(admin, topic, settings)
        _warn_of_missing_beginning(log, from_ms, until_ms)
        has_match, is_sorted, newest_ms = False, True, -math.inf
        undos = UndoCollector()
        for line in log.lines(search, from_ms, until_ms):
            _print_entry(line, undos, json_output=json_output)
            has_match = True
            is_sorted &= line.timestamp_ms >= newest_ms
            newest_ms = max(newest_ms, line.timestamp_ms)
    if not is_sorted:
        note(
            "warning: some entries were written so late that they are printed out of order; "
            "choose a shorter time with --from and --until"
        )
    for warning in settings.warnings if settings is not None else ():
        note(f"warning: the history is incomplete. {warning}")
    if log.offline_partitions:
        raise OttlaError(
            "entries may be missing, because these partitions have no leader: "
            f"{', '.join(log.offline_partitions)}; 'ottla doctor' shows why"
        )
    if log.begin_timestamp_ms is None:
        note("The audit log is empty.")
    elif not has_match:
        note("No entry matches.")
    if not has_match and search.words and settings is not None and settings.is_default:
        note(
            "The log has only changes. To record failed logins and refusals too, set "
            f"{_TOPIC_SETTING}={AUDIT_TOPIC} on all brokers."
        )


def _timestamp_ms(text: str | None, option: str) -> int | None:
    if text is None:
        return None
    moment = units.moment(text, option)
    units.note_reading(text, moment)
    return moment.timestamp_ms


def _open_log(admin: Admin, topic: str | None, settings: _Settings | None) -> AuditLog:
    """Open `topic`, or else the topics that the brokers write."""
    configured = [] if settings is None else settings.topics
    names = configured or [topic or AUDIT_TOPIC]
    try:
        existing = [name for name in names if _exists(admin, name)]
        if not existing and not configured:
            raise ConfigError(_no_topic_text(topic, knows_settings=settings is not None))
        if not existing and settings is not None and settings.is_default:
            _check_level(admin)
        if settings is not None and not configured:
            note("warning: the audit topic is off. These entries are from the time when it was on.")
        return AuditLog(admin.cluster, existing)
    except ProtocolError as error:
        if error.code is not ErrorCode.TOPIC_AUTHORIZATION_FAILED:
            raise
        raise OttlaError(
            f"you may not read the audit log in topic {', '.join(names)}; "
            "log in as an administrator, or name another audit topic with --topic"
        ) from None


def _read_settings(admin: Admin) -> _Settings | None:
    """Return the audit settings of the running brokers, or None if they cannot be read."""
    topics: dict[int, str | None] = {}
    is_default = True
    warnings: list[str] = []
    for broker in admin.describe_cluster().brokers:
        resource = ConfigResource(ResourceKind.BROKER, str(broker.broker_id))
        try:
            entries = admin.describe_configs(resource, (*_SETTINGS, problems.PROBLEMS_SETTING))
        except DeadlineError:
            note(f"warning: broker {broker.broker_id} did not report its {_TOPIC_SETTING}.")
            continue
        except ProtocolError as error:
            if error.code is not ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
                raise
            return None
        values = {entry.name: entry.value for entry in entries}
        warnings += [
            f"Broker {broker.broker_id} reports that {problem.cause}"
            for problem in problems.decode_problems(values.get(problems.PROBLEMS_SETTING) or "[]")
            if problem.cause.startswith(problems.AUDIT_LOG_SUBJECT)
        ]
        given = {entry.name for entry in entries if not entry.is_default}
        # A broker that has a file does not write the default topic.
        has_only_file = values.get(_FILE_SETTING) and _TOPIC_SETTING not in given
        topics[broker.broker_id] = None if has_only_file else values.get(_TOPIC_SETTING)
        is_default = is_default and _TOPIC_SETTING not in given and "true" not in values.values()
    names = sorted({name for name in topics.values() if name})
    if names and (silent := [str(broker_id) for broker_id, name in topics.items() if not name]):
        note(f"warning: these brokers write no audit topic: {', '.join(silent)}.")
    return _Settings(names, is_default, warnings) if topics else None


def _check_level(admin: Admin) -> None:
    """Raise ConfigError if the cluster's metadata.version is too low for the default topic."""
    if features.finalized_level(admin.cluster) < Level.AUDIT_TOPIC:
        raise ConfigError(
            f"the audit log is off below metadata.version {Level.AUDIT_TOPIC}; "
            "'ottla upgrade status' shows how to raise it"
        )


def _exists(admin: Admin, topic: str) -> bool:
    try:
        admin.cluster.topic(topic, wait_ms=0)
    except ProtocolError as error:
        if error.code is not ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            raise
        return False
    return True


def _no_topic_text(topic: str | None, *, knows_settings: bool) -> str:
    if topic is not None:
        return f"there is no topic '{topic}'"
    if not knows_settings:
        return (
            f"there is no topic {AUDIT_TOPIC}, and the brokers' {_TOPIC_SETTING} cannot be read; "
            "name the audit topic with --topic"
        )
    return f"the audit log is off, or is written only to files; set {_TOPIC_SETTING} on all brokers"


def _warn_of_missing_beginning(log: AuditLog, from_ms: int | None, until_ms: int | None) -> None:
    """Report if the log does not cover the beginning of the requested time."""
    begin_ms, deleted_ms = log.begin_timestamp_ms, log.deleted_before_timestamp_ms
    asked_ms = from_ms if from_ms is not None else until_ms
    if begin_ms is not None and asked_ms is not None and asked_ms < begin_ms:
        note(f"warning: the audit log begins at {_time_text(begin_ms)}, after the requested time.")
    if deleted_ms is not None and (from_ms or 0) < deleted_ms:
        note(f"warning: entries from before {_time_text(deleted_ms)} have been deleted.")


def _print_entry(line: Line, undos: UndoCollector, *, json_output: bool) -> None:
    """Print an entry, and the command that undoes it if it is the last entry of a reset."""
    entry = ShownEntry.parse(line.data)
    undo = undos.add(entry.fields)
    command = None
    # With its control characters escaped, the name would be that of another group.
    if undo is not None and visible(undo.group_id) == undo.group_id:
        command = next_steps.command(*undo_arguments(undo.group_id, undo.offsets))
    if json_output:
        say(visible(_json_line(line, entry, command)))
        return
    say(visible(_text_line(line, entry)))
    if command is not None:
        say(f"  To undo: {command}")


def _text_line(line: Line, entry: ShownEntry) -> str:
    fields = entry.fields
    remarks = [
        template.format(fields[name])
        for name, template in (
            ("error", "{}"),
            ("count", "{} times"),
            ("host", "from {}"),
            ("client_id", "client {}"),
        )
        if fields.get(name)
    ]
    text = f"{_time_text(line.timestamp_ms)}  {entry.sentence}"
    return f"{text} ({', '.join(remarks)})" if remarks else text


def _json_line(line: Line, entry: ShownEntry, undo_command: str | None) -> str:
    fields = dict(entry.fields or {"raw": entry.raw})
    fields.pop("undo_command", None)  # only a forged entry has one
    if undo_command is not None:
        fields["undo_command"] = undo_command
    return json.dumps({**fields, "timestamp_ms": line.timestamp_ms, "sentence": entry.sentence})


def _time_text(timestamp_ms: int) -> str:
    return time_text(timestamp_ms // 1000 * 1000)
