"""`ottla config describe | set | unset`."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated, Any

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.options.units import setting_value
from ottla.cli.terminal.output import print_json, print_table, say, visible
lazy from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
lazy from ottla.client.inspection.plan_basis import unchanged_topics
lazy from ottla.client.model import ConfigEntry

app = typer.Typer(no_args_is_help=True)

TopicOption = Annotated[
    str | None, typer.Option("--topic", "-t", metavar="NAME", help="Settings of this topic.")
]
BrokerOption = Annotated[
    int | None, typer.Option("--broker", metavar="ID", min=0, help="Settings of this broker.")
]
AllBrokersOption = Annotated[bool, typer.Option("--all-brokers", help="Settings of all brokers.")]
GroupOption = Annotated[
    str | None, typer.Option("--group", "-g", metavar="NAME", help="Settings of this group.")
]
MetricsOption = Annotated[
    str | None,
    typer.Option("--client-metrics", metavar="NAME", help="Settings of this metrics subscription."),
]


@app.callback()
def config() -> None:
    """Show and change the settings of topics, brokers and groups while the cluster runs.

    A subscription to client metrics (KIP-714) says which metrics clients send to the brokers, how
    often, and which clients; brokers show them at /metrics.
    """


@app.command()
def describe(
    topic: TopicOption = None,
    broker: BrokerOption = None,
    all_brokers: AllBrokersOption = False,
    group: GroupOption = None,
    client_metrics: MetricsOption = None,
    everything: Annotated[
        bool, typer.Option("--all", "-a", help="Also show settings with their default value.")
    ] = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show settings with their values and sources.

    Examples:

      ottla config describe --topic orders

      ottla config describe --broker 1 --all

      ottla config describe --all-brokers --json
    """
    resource = _selected_resource(topic, broker, all_brokers, group, client_metrics)
    with common.admin(bootstrap) as admin:
        entries = admin.describe_configs(resource)
    shown_entries = [entry for entry in entries if everything or not entry.is_default]
    if json_output:
        print_json([_entry_json(entry) for entry in shown_entries])
    elif shown_entries:
        print_table(
            ["Setting", "Value", "From", "Can be changed"],
            [
                [
                    entry.name,
                    "[hidden]" if entry.sensitive else entry.value or "",
                    entry.source,
                    "at a restart" if entry.read_only else "yes",
                ]
                for entry in shown_entries
            ],
        )
    elif all_brokers:
        say("Nothing is set for all brokers.")
    else:
        say(visible(f"All settings of {resource} have their default value; --all shows them."))


@app.command(name="set")
def set_(
    changes: Annotated[
        list[str],
        typer.Argument(
            metavar="KEY=VALUE…",
            help="KEY+=VALUE adds items to a list, KEY-=VALUE removes them.",
        ),
    ],
    topic: TopicOption = None,
    broker: BrokerOption = None,
    all_brokers: AllBrokersOption = False,
    group: GroupOption = None,
    client_metrics: MetricsOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    yes: YesOption = False,
) -> None:
    """Change settings. Either all of them change or none.

    On a terminal, the command asks first if a retention or a cleanup policy may remove records.

    Examples:

      ottla config set retention.ms=7d max.message.bytes=2MB --topic orders

      ottla config set cleanup.policy+=compact --topic orders

      ottla config set follower.replication.throttled.rate=10000000 --all-brokers

      ottla config set consumer.session.timeout.ms=50s --group billing

      ottla config set share.record.lock.duration.ms=1m --group workers

      ottla config set metrics=org.apache.kafka.producer. interval.ms=60000 --client-metrics all
    """
    resource = _selected_resource(topic, broker, all_brokers, group, client_metrics)
    config_changes = [_parse_change(text) for text in changes]
    executed = is_executed(dry_run, execute, by_default=True)
    _alter_configs(resource, config_changes, not executed, bootstrap, json_output, yes)


@app.command()
def unset(
    keys: Annotated[list[str], typer.Argument(metavar="KEY…", help="One or more settings.")],
    topic: TopicOption = None,
    broker: BrokerOption = None,
    all_brokers: AllBrokersOption = False,
    group: GroupOption = None,
    client_metrics: MetricsOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    yes: YesOption = False,
) -> None:
    """Remove settings, so that the next value in order of precedence applies.

    Example:

      ottla config unset retention.ms --topic orders
    """
    resource = _selected_resource(topic, broker, all_brokers, group, client_metrics)
    config_changes = [ConfigChange(key, ConfigOperation.DELETE) for key in keys]
    executed = is_executed(dry_run, execute, by_default=True)
    _alter_configs(resource, config_changes, not executed, bootstrap, json_output, yes)


def _alter_configs(
    resource: ConfigResource,
    changes: list[ConfigChange],
    dry_run: bool,
    bootstrap: str | None,
    json_output: bool,
    yes: bool,
) -> None:
    with common.admin(bootstrap) as admin:
        if not dry_run and must_ask(yes) and any(map(_can_remove_records, changes)):
            admin.alter_configs(resource, changes, validate_only=True)
            topics = [resource.name] if resource.kind is ResourceKind.TOPIC else []
            with unchanged_topics(admin, topics):
                confirm(removals(admin.describe_configs(resource), changes), f"Change {resource}")
        admin.alter_configs(resource, changes, validate_only=dry_run)
    names = ", ".join(change.key for change in changes)
    if json_output:
        print_json(
            {
                "type": resource.kind.name.lower(),
                "name": resource.name,
                "changed": [] if dry_run else [change.key for change in changes],
                "valid": [change.key for change in changes],
            }
        )
    elif dry_run:
        say(visible(f"{names} could be changed for {resource}."))
    else:
        say(visible(f"Changed {names} for {resource}."))


def _can_remove_records(change: ConfigChange) -> bool:
    name = change.key.removeprefix("ottla.").removeprefix("log.")
    return name in ("retention.ms", "retention.bytes", "retention.basis", "cleanup.policy")


def removals(entries: Sequence[ConfigEntry], changes: Sequence[ConfigChange]) -> Iterator[str]:
    """Yield a warning for each change that would remove records that the current settings keep.

    `entries` are the current settings. The cluster must have validated `changes` already.
    """
    for change in filter(_can_remove_records, changes):
        entry = next((entry for entry in entries if entry.name == change.key), None)
        old = entry.value if entry else None
        new = change.value
        if change.operation is ConfigOperation.DELETE:
            # Synonyms are (name, value, source) in order of precedence, so the second applies next.
            fallbacks = entry.synonyms[1:] if entry else ()
            new = fallbacks[0][1] if fallbacks else None
        if new is None or change.operation is ConfigOperation.SUBTRACT:
            continue
        if change.key.endswith("policy"):
            if "compact" in new and "compact" not in (old or ""):
                yield "Compaction removes all but the last record of each key, and all without one."
            if "delete" in new and "delete" not in (old or ""):
                yield "Records beyond the retention are removed, also the last one of a key."
        elif change.key.endswith("basis"):
            if new.strip() == "timestamp" != old:
                yield "Records with old timestamps are removed, even if they have just arrived."
        # A negative retention is unlimited. Records can be lost if the new limit is lower.
        elif int(new) >= 0 and (old is None or not 0 <= int(old) <= int(new)):
            unit = change.key.rpartition(".")[2]
            yield f"Records beyond a retention of {int(new):,} {unit} are removed for good."


def _selected_resource(
    topic: str | None,
    broker: int | None,
    all_brokers: bool,
    group: str | None,
    client_metrics: str | None,
) -> ConfigResource:
    resources = []
    if topic is not None:
        resources.append(ConfigResource(ResourceKind.TOPIC, topic))
    if broker is not None:
        resources.append(ConfigResource(ResourceKind.BROKER, str(broker)))
    if all_brokers:
        resources.append(ConfigResource(ResourceKind.BROKER, ""))
    if group is not None:
        resources.append(ConfigResource(ResourceKind.GROUP, group))
    if client_metrics is not None:
        resources.append(ConfigResource(ResourceKind.CLIENT_METRICS, client_metrics))
    if len(resources) != 1:
        raise typer.BadParameter(
            "choose one of --topic NAME, --broker ID, --all-brokers, --group NAME, "
            "--client-metrics NAME"
        )
    return resources[0]


def _parse_change(text: str) -> ConfigChange:
    key, separator, value = text.partition("=")
    operation = {"+": ConfigOperation.APPEND, "-": ConfigOperation.SUBTRACT}.get(
        key[-1:], ConfigOperation.SET
    )
    if operation is not ConfigOperation.SET:
        key = key[:-1]
    if not separator or not key.strip():
        raise typer.BadParameter(f"expected KEY=VALUE, KEY+=VALUE or KEY-=VALUE, not '{text}'")
    key = key.strip()
    return ConfigChange(key, operation, setting_value(key, value.strip()))


def _entry_json(entry: ConfigEntry) -> dict[str, Any]:
    return {
        "name": entry.name,
        "value": entry.value,
        "source": entry.source,
        "default": entry.is_default,
        "read_only": entry.read_only,
        "sensitive": entry.sensitive,
        "documentation": entry.documentation,
        "synonyms": [
            {"name": name, "value": value, "source": source}
            for name, value, source in entry.synonyms
        ],
    }
