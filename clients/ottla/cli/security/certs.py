"""`ottla certs create | renew | revoke | list`.

These commands manage TLS certificates in a local folder (`--out`), and do not connect to a cluster.
The folder has two certificate *authorities*: one signs the certificates of nodes, and the other
those of clients.
"""

from __future__ import annotations

import shlex
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Annotated, Any

import typer

from ottla.cli.handover import reexec_for_server_libraries
from ottla.cli.options.common import JsonOption
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import print_json, print_table, say
from ottla.core.addresses import Address
from ottla.core.certificates.names import (
    CLIENT_AUTHORITY,
    NODE_AUTHORITY,
    REVOKED,
    NodeNames,
    first_duplicate,
    parse_client,
    parse_node,
)
from ottla.core.errors import ConfigError
from ottla.core.system.installation import install_command
from ottla.core.system.operating_system import require_posix
lazy from ottla.core.certificates import issuing
lazy from ottla.core.certificates.folder import CertificateFolder
lazy from ottla.core.certificates.issuing import certificates, would_create
lazy from ottla.core.certificates.issuing import create as create_certificates
lazy from ottla.core.certificates.issuing import renew as renew_certificates
lazy from ottla.tools.local.plan import to_toml

app = typer.Typer(no_args_is_help=True)

CLIENT_PORT = 9092
DAYS_MAX = 36_500

OutOption = Annotated[
    Path, typer.Option("--out", "-o", help="Folder of the authority and its certificates.")
]
DaysOption = Annotated[
    int,
    typer.Option("--days", min=1, max=DAYS_MAX, help="Days for which certificates are valid."),
]
AuthorityDaysOption = Annotated[
    int,
    typer.Option(
        "--authority-days", min=1, max=DAYS_MAX, help="Days for which an authority is valid."
    ),
]


@app.callback()
def certs() -> None:
    """Create, renew, revoke and list the certificates of nodes and clients."""


@app.command()
def create(
    node: Annotated[
        list[str] | None,
        typer.Option(
            "--node",
            metavar="[ID=]NAME[,NAME…]",
            help="A node with the DNS names and IP addresses at which others connect to it. ID is "
            "its node.id. Default: the number at the end of the first name.",
        ),
    ] = None,
    client: Annotated[
        list[str] | None, typer.Option("--client", metavar="NAME", help="A client.")
    ] = None,
    out: OutOption = Path("certs"),
    days: DaysOption = 365,
    authority_days: AuthorityDaysOption = 3650,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    json_output: JsonOption = False,
) -> None:
    """Create certificates for nodes and clients, and print the settings that use them.

    The first call also creates the authority. Later calls add certificates to it.

    Examples:

      ottla certs create --node broker-1 --node broker-2 --client alice

      ottla certs create --node 3=kafka-c.example.com,10.0.0.3
    """
    execute = is_executed(dry_run, execute, by_default=True)
    nodes = [_parse_option(parse_node, text, "--node") for text in node or ()]
    clients = [_parse_option(parse_client, text, "--client") for text in client or ()]
    if name := first_duplicate([*(names.names[0] for names in nodes), *clients]):
        raise typer.BadParameter(f"the name {name} is given twice")
    folder = _open_folder(out)
    if not execute:
        created = would_create(folder, nodes, clients)
        if json_output:
            print_json({"would_create": created})
        else:
            say(f"Would create in {folder.path}: {', '.join(created) or 'nothing'}")
        return
    created = create_certificates(
        folder,
        nodes,
        clients,
        datetime.now(UTC),
        valid=timedelta(days=days),
        authority_valid=timedelta(days=authority_days),
    )
    settings = {names.names[0]: node_settings(folder.path, names) for names in nodes}
    properties = {name: client_properties(folder.path, name) for name in clients}
    if json_output:
        print_json({"created": created, "nodes": settings, "clients": properties})
    elif created:
        say(f"Created in {folder.path}: {', '.join(created)}")
        _print_settings(settings, properties)
    else:
        say("The authority exists already; --node and --client add certificates.")


@app.command()
def renew(
    names: Annotated[
        list[str] | None,
        typer.Argument(
            metavar="[NAME…]", help="Renew only these nodes or clients, whenever they expire."
        ),
    ] = None,
    out: OutOption = Path("certs"),
    everyone: Annotated[
        bool, typer.Option("--all", help="Renew the certificates of all nodes and clients.")
    ] = False,
    within: Annotated[
        int,
        typer.Option(
            "--within", min=0, max=DAYS_MAX, help="Renew what expires within this many days."
        ),
    ] = 30,
    new_keys: Annotated[
        bool, typer.Option("--new-keys", help="Also replace the keys of these nodes and clients.")
    ] = False,
    days: DaysOption = 365,
    authority_days: AuthorityDaysOption = 3650,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    json_output: JsonOption = False,
) -> None:
    """Renew the certificates that expire soon. Keys change only with --new-keys.

    Copy the new files to their nodes and clients. Nodes use them without a restart.

    Examples:

      ottla certs renew

      ottla certs renew --all --days 90

      ottla certs renew alice --new-keys
    """
    if names and everyone:
        raise typer.BadParameter("use either names or --all")
    execute = is_executed(dry_run, execute, by_default=True)
    folder = _open_folder(out)
    renewed = renew_certificates(
        folder,
        datetime.now(UTC),
        within=timedelta(days=within),
        everyone=everyone,
        valid=timedelta(days=days),
        authority_valid=timedelta(days=authority_days),
        names=names or (),
        new_keys=new_keys,
        execute=execute,
    )
    if json_output:
        print_json({"renewed" if execute else "would_renew": renewed})
    elif renewed:
        authorities = (NODE_AUTHORITY, CLIENT_AUTHORITY)
        with_new_key = [name for name in renewed if new_keys and name not in authorities]
        files = ", ".join(
            f"{name}.pem, {name}.key" if name in with_new_key else f"{name}.pem" for name in renewed
        )
        say(f"{'Renewed' if execute else 'Would renew'} in {folder.path}: {files}")
        if execute and NODE_AUTHORITY in renewed:
            say(f"Copy {NODE_AUTHORITY}.pem to all nodes and clients.")
        if execute and CLIENT_AUTHORITY in renewed:
            say(f"Copy {CLIENT_AUTHORITY}.pem to all nodes.")
        if execute and with_new_key:
            say("Copy each key together with its certificate.")
            say(old_keys_advice(out, with_new_key))
    else:
        say(f"No certificate expires within {within} days; --all renews them anyway.")


@app.command()
def revoke(
    names: Annotated[
        list[str], typer.Argument(metavar="NAME…", help="Nodes or clients, as 'list' shows them.")
    ],
    old_keys: Annotated[
        bool,
        typer.Option(
            "--old-keys", help="Revoke only the keys that --new-keys has replaced. Keep the files."
        ),
    ] = False,
    out: OutOption = Path("certs"),
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    json_output: JsonOption = False,
) -> None:
    """Revoke the certificates of nodes or clients, and delete their files from the folder.

    Without --execute, it only shows what it would do. Copy revoked.crl to all nodes afterwards.
    They close the connections of these certificates within seconds.

    Examples:

      ottla certs revoke alice --execute

      ottla certs revoke alice --old-keys --execute
    """
    execute = is_executed(dry_run, execute, by_default=False)
    folder = _open_folder(out)
    revoke_certificates = issuing.revoke_old_keys if old_keys else issuing.revoke
    revoked = ("the old keys of " if old_keys else "") + ", ".join(names)
    revoke_certificates(folder, names, datetime.now(UTC), execute=execute)
    if json_output:
        print_json({"revoked" if execute else "would_revoke": names})
    elif execute:
        say(f"Revoked: {revoked}")
        say(
            f"Copy {folder.path / REVOKED} to all nodes, as the file of ssl.crl.location and "
            "internal.ssl.crl.location."
        )
    else:
        say(f"Would revoke: {revoked}. This cannot be undone; --execute does it.")


@app.command(name="list")
def list_(
    out: OutOption = Path("certs"),
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List all certificates with their end and their names."""
    folder = _open_folder(out)
    entries = certificates(folder)
    if names_only:
        print_names((entry.name for entry in entries), json_output=json_output)
        return
    if json_output:
        print_json(
            [
                {
                    "name": entry.name,
                    "kind": entry.kind,
                    "expires": entry.expires.isoformat(),
                    "names": entry.names,
                }
                for entry in entries
            ]
        )
        return
    now = datetime.now(UTC)
    print_table(
        ["Name", "Kind", "Valid until", "#Days left", "Valid for"],
        [
            [
                entry.name,
                entry.kind,
                f"{entry.expires:%Y-%m-%d}",
                str(max(0, (entry.expires - now).days)) if entry.expires > now else "expired",
                ", ".join(entry.names),
            ]
            for entry in entries
        ],
    )


def old_keys_advice(folder: Path, names: list[str]) -> str:
    command = shlex.join(["ottla", "certs", "revoke", *names, "--old-keys", "--out", str(folder)])
    return (
        "The old keys work until their certificates expire. When the new keys are in use, revoke "
        f"the old ones: {command} --execute"
    )


def node_settings(folder: Path, node: NodeNames) -> dict[str, Any]:
    """Return the settings of a node that uses its certificate for clients and other nodes."""
    certificate, key = (str(folder / f"{node.names[0]}.{ending}") for ending in ("pem", "key"))
    return {
        "node.id": node.node_id,
        "listeners": [f"SSL://{Address(node.names[0], CLIENT_PORT)}"],
        "ssl.certificate.location": certificate,
        "ssl.key.location": key,
        "ssl.ca.location": str(folder / f"{CLIENT_AUTHORITY}.pem"),
        "ssl.crl.location": str(folder / REVOKED),
        "ssl.client.auth": "required",
        "internal.ssl.certificate.location": certificate,
        "internal.ssl.key.location": key,
        "internal.ssl.ca.location": str(folder / f"{NODE_AUTHORITY}.pem"),
        "internal.ssl.crl.location": str(folder / REVOKED),
    }


def client_properties(folder: Path, name: str) -> dict[str, str]:
    """Return the properties of a client that uses librdkafka."""
    return {
        "security.protocol": "ssl",
        "ssl.ca.location": str(folder / f"{NODE_AUTHORITY}.pem"),
        "ssl.certificate.location": str(folder / f"{name}.pem"),
        "ssl.key.location": str(folder / f"{name}.key"),
    }


def _print_settings(nodes: dict[str, dict[str, Any]], clients: dict[str, dict[str, str]]) -> None:
    for name, settings in nodes.items():
        say(f"\n# Settings file of {name}\n{to_toml(settings).rstrip()}")
    if nodes:
        say(
            "# With these settings, clients log in by certificate. For passwords (SASL_SSL),\n"
            "# use 'A secure node.toml' in docs/deploy/security.md instead."
        )
    for name, properties in clients.items():
        lines = "\n".join(f"{key}={value}" for key, value in properties.items())
        say(f"\n# Properties of {name} (librdkafka)\n{lines}")
    if nodes or clients:
        say(
            "\nCopy to each machine only the files that its settings name. Keep "
            f"{NODE_AUTHORITY}.key and {CLIENT_AUTHORITY}.key here."
        )


def _open_folder(path: Path) -> CertificateFolder:
    require_cryptography("'ottla certs'")
    return CertificateFolder(path)


def require_cryptography(command: str) -> None:
    """Raise ConfigError if the `cryptography` library is missing.

    If a separately installed server has the library, the command is rerun there instead.
    """
    require_posix(command)
    try:
        import cryptography  # noqa: F401, PLC0415
    except ImportError:
        reexec_for_server_libraries()
        raise ConfigError(
            f"{command} needs the library cryptography; install it with: {install_command('certs')}"
        ) from None


def _parse_option[Parsed](parse: Callable[[str], Parsed], text: str, option: str) -> Parsed:
    try:
        return parse(text)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=option) from None
