"""`ottla quota describe | set | unset`.

An *entity* is what a quota applies to: a user, a client id, a pair of both, or an IP address. In an
entity, the name None stands for Kafka's default entity, which the `--any-…` options select.
"""

from __future__ import annotations

from typing import Annotated
lazy from collections.abc import Mapping, Sequence

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.options.units import setting_value
from ottla.cli.terminal.output import print_json, print_table, say, suggest, visible
lazy from ottla.client.quotas import CLIENT_ID, IP, USER, QuotaEntity

app = typer.Typer(no_args_is_help=True)

UserOption = Annotated[
    str | None, typer.Option("--user", "-u", metavar="NAME", help="For this user.")
]
AnyUserOption = Annotated[
    bool, typer.Option("--any-user", help="For each user without a quota of its own.")
]
ClientOption = Annotated[
    str | None, typer.Option("--client", "-c", metavar="ID", help="For this client id.")
]
AnyClientOption = Annotated[
    bool, typer.Option("--any-client", help="For each client id without a quota of its own.")
]
AddressOption = Annotated[
    str | None, typer.Option("--ip", metavar="ADDRESS", help="For this IP address.")
]
AnyAddressOption = Annotated[
    bool, typer.Option("--any-ip", help="For each address without a quota of its own.")
]


@app.callback()
def quota() -> None:
    """Show and change quotas of users, clients and addresses.

    Quotas of users and clients: producer_byte_rate and consumer_byte_rate in bytes a second,
    request_percentage of a broker's time, controller_mutation_rate in partitions created and
    deleted a second.

    Quota of addresses: connection_creation_rate in new connections a second.
    """


@app.command()
def describe(
    user: UserOption = None,
    any_user: AnyUserOption = False,
    client: ClientOption = None,
    any_client: AnyClientOption = False,
    ip: AddressOption = None,
    any_ip: AnyAddressOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show all quotas, or those of a user, client id or address.

    Examples:

      ottla quota describe

      ottla quota describe --client reports --json
    """
    entity = _selected_entity(user, any_user, client, any_client, ip, any_ip)
    with common.admin(bootstrap) as admin:
        quotas = admin.describe_quotas(entity)
    if json_output:
        print_json(
            [
                {"entity": dict(quota_entity.names), "quotas": values}
                for quota_entity, values in quotas
            ]
        )
    elif quotas:
        columns = _entity_columns([quota_entity for quota_entity, _ in quotas])
        print_table(
            [*columns.values(), "Quota", "#Limit"],
            [
                [*(_entity_name_cell(quota_entity, kind) for kind in columns), key, f"{value:.15g}"]
                for quota_entity, values in quotas
                for key, value in values.items()
            ],
        )
    else:
        suggest("No quota is set; 'ottla quota set' sets one.")


@app.command(name="set")
def set_(
    changes: Annotated[list[str], typer.Argument(metavar="QUOTA=NUMBER…")],
    user: UserOption = None,
    any_user: AnyUserOption = False,
    client: ClientOption = None,
    any_client: AnyClientOption = False,
    ip: AddressOption = None,
    any_ip: AnyAddressOption = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Set quotas. The most specific quota of a client applies.

    Examples:

      ottla quota set producer_byte_rate=1MB --client reports

      ottla quota set consumer_byte_rate=5000000 request_percentage=25 --any-user

      ottla quota set connection_creation_rate=20 --any-ip
    """
    limits = dict(_parse_change(text) for text in changes)
    entity = _selected_entity(user, any_user, client, any_client, ip, any_ip)
    execute = is_executed(dry_run, execute, by_default=True)
    _alter_quotas(entity, limits, execute, bootstrap, json_output)


@app.command()
def unset(
    keys: Annotated[list[str], typer.Argument(metavar="QUOTA…")],
    user: UserOption = None,
    any_user: AnyUserOption = False,
    client: ClientOption = None,
    any_client: AnyClientOption = False,
    ip: AddressOption = None,
    any_ip: AnyAddressOption = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Remove quotas.

    Example:

      ottla quota unset producer_byte_rate --client reports
    """
    limits: dict[str, float | None] = dict.fromkeys(keys)
    entity = _selected_entity(user, any_user, client, any_client, ip, any_ip)
    execute = is_executed(dry_run, execute, by_default=True)
    _alter_quotas(entity, limits, execute, bootstrap, json_output)


def _alter_quotas(
    entity: QuotaEntity,
    changes: Mapping[str, float | None],
    execute: bool,
    bootstrap: str | None,
    json_output: bool,
) -> None:
    if not entity.names:
        raise typer.BadParameter(
            "choose --user NAME, --any-user, --client ID, --any-client, --ip ADDRESS or --any-ip"
        )
    with common.admin(bootstrap) as admin:
        admin.alter_quotas(entity, changes, validate_only=not execute)
    if json_output:
        print_json({"entity": dict(entity.names), "changed": list(changes) if execute else []})
    elif execute:
        verb = "Removed" if all(value is None for value in changes.values()) else "Changed"
        say(visible(f"{verb} {', '.join(changes)} for {entity}."))
    else:
        say(visible(f"{', '.join(changes)} could be changed for {entity}."))


def _selected_entity(
    user: str | None,
    any_user: bool,
    client: str | None,
    any_client: bool,
    ip: str | None,
    any_ip: bool,
) -> QuotaEntity:
    names: dict[str, str | None] = {}
    for kind, name, any_name in (
        (USER, user, any_user),
        (CLIENT_ID, client, any_client),
        (IP, ip, any_ip),
    ):
        if name is not None and any_name:
            raise typer.BadParameter("give a name or 'any', not both")
        if name is not None or any_name:
            names[kind] = name
    if IP in names and len(names) > 1:
        raise typer.BadParameter("a quota is for users and clients, or for addresses, not both")
    return QuotaEntity(names)


def _parse_change(text: str) -> tuple[str, float | None]:
    key, separator, value = text.partition("=")
    key = key.strip()
    try:
        number = float(setting_value(key, value.strip()))
    except ValueError:
        separator = ""
    if not separator or not key:
        raise typer.BadParameter(f"expected QUOTA=NUMBER, not '{text}'")
    return key, number


def _entity_columns(entities: Sequence[QuotaEntity]) -> dict[str, str]:
    """Return the table's column title for each entity type.

    The column for IP addresses is included only if one of the entities is an address.
    """
    columns = {USER: "User", CLIENT_ID: "Client"}
    if any(IP in entity.names for entity in entities):
        columns[IP] = "Address"
    return columns


def _entity_name_cell(entity: QuotaEntity, kind: str) -> str:
    name = entity.names.get(kind, "")
    return "(any)" if name is None else name
