"""`ottla mirror`: copy another cluster's topics with the same offsets, and take over from it.

A link's copies are read-only until they are *promoted* (see mirror_switch.py). If a topic cannot be
copied any further, its state is *stopped* until an operator resumes it.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from functools import partial
from typing import Annotated, Final

import typer

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.recovery import mirror_source, mirror_switch, mirror_view
from ottla.cli.recovery.mirror_patterns import (
    ExcludedGroups,
    ExcludedTopics,
    Groups,
    Topics,
    non_empty_patterns,
    topic_patterns,
)
from ottla.cli.recovery.mirror_switch import Name, OnlyTopics
from ottla.cli.terminal.backup_view import counted
from ottla.cli.terminal.output import fail, note, print_json, say, suggest, visible
from ottla.cli.terminal.progress import ProgressLine, bar
from ottla.client.settings.target import find_target, warn_once
from ottla.core.errors import OttlaError
from ottla.core.health.problems import named
from ottla.core.text.units import parse_rate
from ottla.protocol.calls.mirror import (
    STOPPED,
    Link,
    LinkPlan,
    LinkRequest,
    LinkStatus,
    LoginChange,
    stopped_name,
)
lazy from ottla.client.admin import Admin
lazy from ottla.client.settings.cluster_settings import read_secret

POLL_SECONDS: Final = 1.0
PATIENCE_SECONDS: Final = 30.0
"""How long `--wait` continues if a link is not ready, although it has nothing left to copy.

The link may have no topic yet, or may report a problem. This time allows a first topic to appear,
or the problem to clear.
"""
BEHIND: Final = 3
"""The exit code of `status` if nothing has failed, but the lag is too high or unknown."""

app = typer.Typer(
    no_args_is_help=True, help="Copy a running Kafka or Ottla with its offsets, and switch over."
)


Throttle = Annotated[
    str | None,
    typer.Option("--throttle", metavar="RATE", help="Limit the link, as in 50MB/s. 0: no limit."),
]
SyncsGroups = Annotated[
    bool | None,
    typer.Option("--groups/--no-groups", help="Copy the offsets and settings of groups."),
]
SyncsRights = Annotated[
    bool | None, typer.Option("--rights/--no-rights", help="Copy ACLs and quotas.")
]
SyncsSchemas = Annotated[
    bool | None, typer.Option("--schemas/--no-schemas", help="Copy the topic _schemas.")
]


@app.command()
def create(
    name: Name,
    address: mirror_source.Address = None,
    config: mirror_source.Config = None,
    from_cluster: mirror_source.Cluster = None,
    from_user: mirror_source.User = None,
    from_password_file: mirror_source.PasswordFile = None,
    from_mechanism: mirror_source.Mechanism = None,
    from_tls: mirror_source.Tls = False,
    from_tls_ca: mirror_source.TlsCa = None,
    topics: Topics = None,
    excluded_topics: ExcludedTopics = None,
    groups: Groups = None,
    excluded_groups: ExcludedGroups = None,
    throttle: Throttle = None,
    syncs_groups: SyncsGroups = None,
    syncs_rights: SyncsRights = None,
    syncs_schemas: SyncsSchemas = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Start to copy another cluster: by default all its topics, group offsets, schemas and rights.

    The link only reads the source. The copies refuse writes until they are promoted.

    Examples:

      ottla mirror create old --from kafka-1:9092

      ottla mirror create old --from kafka-1:9093 --from-config client.properties --topic 'shop.*'
    """
    executed = is_executed(dry_run, execute, by_default=True)
    if topic_patterns(topics) == () or non_empty_patterns(groups) == ():
        raise typer.BadParameter("a pattern is empty; leave its option out to copy everything")
    target = find_target(bootstrap)
    options = mirror_source.given(
        bootstrap=address,
        cluster=from_cluster,
        user=from_user,
        password_file=from_password_file,
        sasl_mechanism=from_mechanism,
        tls=from_tls,
        tls_ca=from_tls_ca,
    )
    address, security = mirror_source.source_of(options, config, target.bootstrap)
    if not address:
        raise typer.BadParameter("name the source's brokers as HOST:PORT", param_hint="--from")
    request = LinkRequest(
        name=name,
        bootstrap=address,
        security=security,
        topics=topic_patterns(topics),
        excluded_topics=topic_patterns(excluded_topics),
        groups=non_empty_patterns(groups),
        excluded_groups=non_empty_patterns(excluded_groups),
        bytes_per_second=_parse_throttle(throttle),
        syncs_groups=syncs_groups,
        syncs_rights=syncs_rights,
        syncs_schemas=syncs_schemas,
    )
    with common.admin(target) as admin:
        plan = admin.create_mirror(request, validate_only=not executed)
    _report_plan(plan, "create", executed, json_output)
    if executed and not json_output:
        suggest(f"'ottla mirror status {name} --watch' shows its progress.")


@app.command()
def update(
    name: Name,
    address: mirror_source.Address = None,
    config: mirror_source.Config = None,
    from_cluster: mirror_source.Cluster = None,
    from_user: mirror_source.User = None,
    from_password_file: mirror_source.PasswordFile = None,
    from_mechanism: mirror_source.Mechanism = None,
    from_tls: Annotated[
        bool | None,
        typer.Option(
            "--from-tls/--no-from-tls", help="Turn encryption on or off.", rich_help_panel="Source"
        ),
    ] = None,
    from_tls_ca: mirror_source.TlsCa = None,
    topics: Topics = None,
    excluded_topics: ExcludedTopics = None,
    groups: Groups = None,
    excluded_groups: ExcludedGroups = None,
    throttle: Throttle = None,
    syncs_groups: SyncsGroups = None,
    syncs_rights: SyncsRights = None,
    syncs_schemas: SyncsSchemas = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Change a link. Patterns replace those of the same option, and '' removes them.

    Another address, login or encryption needs the password again.

    Examples:

      ottla mirror update old --throttle 20MB/s

      ottla mirror update old --from-password-file new-password
    """
    executed = is_executed(dry_run, execute, by_default=True)
    target = find_target(bootstrap)
    request = LinkRequest(
        name=name,
        bootstrap=mirror_source.plain_address(address) if address else None,
        topics=topic_patterns(topics),
        excluded_topics=topic_patterns(excluded_topics),
        groups=non_empty_patterns(groups),
        excluded_groups=non_empty_patterns(excluded_groups),
        bytes_per_second=_parse_throttle(throttle),
        syncs_groups=syncs_groups,
        syncs_rights=syncs_rights,
        syncs_schemas=syncs_schemas,
    )
    if config or from_cluster:
        if from_tls is False:
            raise typer.BadParameter("--no-from-tls excludes --from-config and --from-cluster")
        options = mirror_source.given(
            bootstrap=address,
            cluster=from_cluster,
            user=from_user,
            password_file=from_password_file,
            sasl_mechanism=from_mechanism,
            tls=from_tls,
            tls_ca=from_tls_ca,
        )
        address, security = mirror_source.source_of(options, config, target.bootstrap)
        request = replace(request, bootstrap=address or None, security=security)
    else:
        login = LoginChange(
            tls=from_tls,
            tls_ca=from_tls_ca and mirror_source.security_from({"tls_ca": from_tls_ca}).tls_ca,
            mechanism=from_mechanism and from_mechanism.upper(),
            user=from_user,
        )
        secret = read_secret(from_password_file, warn_once) if from_password_file else None
        request = replace(request, secret=secret, login=None if login == LoginChange() else login)
    if request == LinkRequest(name=name):
        raise typer.BadParameter("name a change, such as --throttle or --from-password-file")
    with common.admin(target) as admin:
        plan = admin.update_mirror(request, validate_only=not executed)
    _report_plan(plan, "update", executed, json_output)
    if (request.groups or request.excluded_groups or syncs_groups is False) and not json_output:
        suggest("note: A group that the link leaves out keeps the offsets that were copied so far.")


@app.command("list")
def list_links(
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List the links of this cluster."""
    with common.admin(bootstrap) as admin:
        links = admin.list_mirrors()
    if names_only:
        print_names((link.name for link in links), json_output=json_output)
        return
    if json_output:
        print_json([asdict(link) for link in links])
    elif links:
        mirror_view.print_links(links)
    else:
        suggest("This cluster has no link. 'ottla mirror create NAME --from ADDRESS' creates one.")


@app.command()
def status(
    name: Annotated[
        str | None, typer.Argument(metavar="[NAME]", help="Name of the link. Default: all.")
    ] = None,
    topics: OnlyTopics = None,
    watch: Annotated[bool, typer.Option("--watch", help="Show it anew until Ctrl-C.")] = False,
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until the lag is at most --max-lag.")
    ] = False,
    lag_max: Annotated[
        float,
        typer.Option(
            "--max-lag", metavar="TIME", parser=units.seconds, help="The lag that is acceptable."
        ),
    ] = 5.0,
    timeout: Annotated[
        float | None,
        typer.Option("--timeout", metavar="TIME", parser=units.seconds, help="End --wait then."),
    ] = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the lag, what differs from the source, and the clients that still use the source.

    The exit code is 0 if the copy has caught up, and 1 if a topic is stopped or the link fails. It
    is 3 if the lag is above --max-lag or unknown, or if group offsets or settings are behind.
    """
    if watch and wait:
        raise typer.BadParameter("--watch and --wait exclude each other")
    if topics and name is None:
        raise typer.BadParameter("name the link of these topics", param_hint="--topic")
    lag_ms_max = round(lag_max * 1000)
    with common.admin(bootstrap) as admin:
        read_statuses = partial(_read_statuses, admin, name, topics or ())
        if watch:
            mirror_view.watch(read_statuses, json_output)
        statuses = (
            _wait_until_caught_up(read_statuses, lag_ms_max, timeout) if wait else read_statuses()
        )
    if json_output:
        print_json(mirror_view.as_json(statuses))
    else:
        mirror_view.print_statuses(statuses)
    if any(status.has_failed for status in statuses):
        raise typer.Exit(1)
    if not all(status.has_caught_up(lag_ms_max) for status in statuses):
        raise typer.Exit(BEHIND)


@app.command()
def verify(
    name: Name,
    topics: OnlyTopics = None,
    timeout: Annotated[
        float,
        typer.Option(
            "--timeout",
            metavar="TIME",
            parser=units.seconds,
            help="How long to wait for what the link has not copied yet.",
        ),
    ] = 15.0,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Compare records, partitions, settings, group offsets and rights with the source.

    The brokers read every record on both sides. The exit code is 1 if something differs.
    """
    line = ProgressLine()

    def show(done: int, total: int) -> None:
        line(f"Comparing {bar(done / total)}  {done:,} of {total:,} offsets")

    with common.admin(bootstrap) as admin:
        try:
            result = admin.verify_mirror(name, topics or (), wait_seconds=timeout, on_progress=show)
        finally:
            line.end()
    if json_output:
        print_json({"is_equal": result.is_equal, **asdict(result)})
    else:
        mirror_view.print_verification(result)
    if not result.is_equal:
        fail(f"found {counted(len(result.differences), 'difference')} from the source")
        raise typer.Exit(1)


@app.command()
def pause(
    name: Name,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Stop copying for a while. Resume before the source's retention removes uncopied records."""
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        link = admin.pause_mirror(name, validate_only=not executed)
    _report_link(link, "pause", executed, json_output)


@app.command()
def resume(
    name: Name,
    topics: Annotated[
        list[str] | None,
        typer.Option("--topic", metavar="TOPIC", help="Retry this stopped topic. Repeatable."),
    ] = None,
    copy_anew: Annotated[
        bool,
        typer.Option(
            "--copy-anew", help="Keep these topics as TOPIC.stopped-ID, and copy them anew."
        ),
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Continue a paused link. A stopped topic stops again if its cause remains."""
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        old_copies = (
            [topic for topic in admin.list_topics() if topic.name in (topics or ())]
            if copy_anew
            else []
        )
        link = admin.resume_mirror(
            name, topics or (), copy_anew=copy_anew, validate_only=not executed
        )
    _report_link(link, "resume", executed, json_output)
    for topic in old_copies if executed and not json_output else ():
        say(
            f"The old copy stays as '{stopped_name(topic.name, topic.topic_id)}' until you delete "
            "it."
        )


app.command()(mirror_switch.promote)
app.command()(mirror_switch.failover)
app.command()(mirror_switch.reverse)


@app.command()
def delete(
    name: Name,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Delete a link and its password. Its topics and their records stay."""
    executed = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        problems: Sequence[str] = ()
        # A link must be deletable even if its status cannot be read.
        with contextlib.suppress(OttlaError):
            problems = admin.mirror_status(name).problems
        link = admin.delete_mirror(name, validate_only=not executed)
    _report_link(link, "delete", executed, json_output)
    for sentence in problems:
        note(visible(f"warning: {sentence}"))


def _parse_throttle(text: str | None) -> int | None:
    if text is None:
        return None
    if text == "0":
        return 0
    rate = parse_rate(text)
    if rate is None:
        raise typer.BadParameter(
            f"expected bytes per second, as in 50MB/s, not '{text}'", param_hint="--throttle"
        )
    return rate


def _read_statuses(admin: Admin, name: str | None, topics: Sequence[str]) -> list[LinkStatus]:
    names = [link.name for link in admin.list_mirrors()] if name is None else [name]
    if not names:
        raise OttlaError("this cluster has no link; connect to the cluster that receives the copy")
    return [admin.mirror_status(link_name, topics) for link_name in names]


def _wait_until_caught_up(
    read_statuses: Callable[[], list[LinkStatus]], lag_ms_max: int, timeout: float | None
) -> list[LinkStatus]:
    """Wait until the links have caught up, and return their last status.

    The wait continues while the source is unreachable, since it may come back. It ends at once if a
    link is paused or a topic is stopped, because only an operator can resume them. It also ends
    after `timeout` seconds, or as `PATIENCE_SECONDS` describes.
    """
    line = ProgressLine()
    started = last_lagging_s = time.monotonic()
    try:
        while True:
            statuses = read_statuses()
            unready_links = [
                status
                for status in statuses
                if status.has_failed or not status.has_caught_up(lag_ms_max)
            ]
            if any(
                (status.topics and not status.has_records(lag_ms_max))
                or (status.is_syncing and not status.has_failed)
                for status in unready_links
            ):
                last_lagging_s = time.monotonic()
            if (
                not unready_links
                or time.monotonic() - last_lagging_s >= PATIENCE_SECONDS
                or any(status.link.is_paused for status in unready_links)
                or any(
                    topic.state == STOPPED for status in unready_links for topic in status.topics
                )
                or (timeout is not None and time.monotonic() - started >= timeout)
            ):
                return statuses
            line(
                next(iter(unready_links[0].problems), "") or mirror_view.progress(unready_links[0])
            )
            time.sleep(POLL_SECONDS)
    finally:
        line.end()


def _report_link(link: Link, verb: str, executed: bool, json_output: bool) -> None:
    if json_output:
        print_json({"link": asdict(link), "executed": executed})
    else:
        action = f"{verb.title()}d" if executed else f"Would {verb}"
        say(visible(f"{action} the link '{link.name}' from {link.bootstrap}."))


def _report_plan(plan: LinkPlan, verb: str, executed: bool, json_output: bool) -> None:
    if json_output:
        print_json({**asdict(plan), "executed": executed})
        return
    _report_link(plan.link, verb, executed, json_output=False)
    mirror_view.print_patterns(plan.link)
    if plan.topics:
        say(visible(f"It selects {named('topic', plan.topics)}, and new ones that match."))
    for sentence in plan.notes:
        suggest(visible(f"note: {sentence}"))
