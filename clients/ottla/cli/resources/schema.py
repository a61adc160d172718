"""`ottla schema`: the subjects and versions of the schema registry.

The commands use the registry's REST API. A subject may be an *alias* of another subject, its
*target*. The prefix ":.:" marks a subject in the registry's default context.
"""

from __future__ import annotations

import re
import sys
from enum import StrEnum
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote

import typer

from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.exclusive import exclude
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.registry import RegistryOption, registry_of
from ottla.cli.options.safeguards import (
    DryRunOption,
    ExecuteOption,
    YesOption,
    confirm,
    is_executed,
    must_ask,
)
from ottla.cli.terminal.output import (
    flush,
    note,
    print_json,
    print_table,
    say,
    suggest,
    visible,
    write,
)
from ottla.client.settings.target import find_target
from ottla.schemas.readable import KIND_NAMES, readable
lazy from ottla.cli.resources.schema_files import read_schema
lazy from ottla.client.inspection.plan_basis import StalePlanError
lazy from ottla.schemas.client import SUBJECT_NOT_FOUND, RegistryClient, RegistryError

app = typer.Typer(help="List, show, register, check and delete schemas.", no_args_is_help=True)

REFUSED = 3
"""The exit code of `check` for a schema that the registry would refuse."""
_SOFT_DELETED_CODES = (40404, 40406)
"""The registry's error codes for a subject and for a version that is soft-deleted already."""
_MISSING_REFERENCE_PATTERN = re.compile(
    r"add (?:it as )?a reference|Undefined (?:name|schema)|Unknown type"
)
"""Matches error messages about a missing schema reference.

It covers the wording of Ottla's registry, and of the Avro libraries that other registries use.
"""


class KindChoice(StrEnum):
    AVRO = "avro"
    JSON = "json"
    PROTOBUF = "protobuf"


def _require_non_empty(subject: str | None) -> str | None:
    if subject is not None and not subject.strip():  # An unset shell variable expands to "".
        raise typer.BadParameter("it cannot be empty")
    return subject


SubjectArgument = Annotated[
    str,
    typer.Argument(
        callback=_require_non_empty,
        help="Name of the subject. The values of a topic use TOPIC-value.",
    ),
]
FileArgument = Annotated[
    Path, typer.Argument(help="File with the schema, or - for standard input.")
]
KindOption = Annotated[
    KindChoice | None,
    typer.Option(
        "--type", case_sensitive=False, help="Default: what the file's name or content shows."
    ),
]
ReferenceOption = Annotated[
    list[str] | None,
    typer.Option(
        "--reference",
        "-r",
        metavar="NAME=SUBJECT[:VERSION]",
        help="Where a type, import or $ref of the schema is registered. Repeatable. A Protobuf "
        "import needs none if a subject has its name.",
    ),
]
NormalizeOption = Annotated[
    bool, typer.Option("--normalize", help="Ignore the order of what has no order in the schema.")
]


def _report_alias(subject: str, resolved: str) -> str:
    """Print a note if `subject` is an alias, and return `resolved`.

    `resolved` is the subject's name in the registry's response.
    """
    if resolved != subject.removeprefix(":.:"):
        note(visible(f"Subject {subject} is an alias of {resolved}."))
    return resolved


@app.command("list")
def list_schemas(
    subject: Annotated[
        str | None,
        typer.Argument(callback=_require_non_empty, help="List the versions of this subject."),
    ] = None,
    registry: RegistryOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List the subjects with their latest version, or the versions of one subject."""
    client = registry_of(find_target(bootstrap), registry)
    if subject is None:
        versions = [*client.schemas(latestOnly=True, aliases=True)]
    else:
        name = _report_alias(subject, client.version(subject).subject)
        versions = [entry for entry in client.schemas(subjectPrefix=name) if entry.subject == name]
    versions.sort(key=lambda entry: (entry.subject, entry.version))
    if names_only:
        print_names(
            (entry.subject if subject is None else entry.version for entry in versions),
            json_output=json_output,
        )
        return
    if json_output:
        print_json(
            [
                {
                    "subject": entry.subject,
                    "version": entry.version,
                    "id": entry.id,
                    "type": entry.kind,
                }
                | ({"aliases": entry.fields["aliases"]} if entry.fields.get("aliases") else {})
                for entry in versions
            ]
        )
    elif versions:
        rows = [
            (
                entry.subject,
                str(entry.version),
                str(entry.id),
                KIND_NAMES.get(entry.kind, entry.kind),
            )
            for entry in versions
        ]
        print_table(["Subject", "#Version", "#Id", "Type"], rows)
        for entry in versions:
            for alias in entry.fields.get("aliases") or ():
                say(visible(f"Subject {alias} is an alias of {entry.subject}."))
    else:
        suggest("There are no subjects; 'ottla schema register SUBJECT FILE' adds one.")


@app.command()
def show(
    subject: Annotated[
        str | None, typer.Argument(callback=_require_non_empty, help="Name of the subject.")
    ] = None,
    version: Annotated[int | None, typer.Option(min=1, help="Default: the latest.")] = None,
    schema_id: Annotated[
        str | None,
        typer.Option("--id", metavar="ID", help="Show the schema with this id or GUID instead."),
    ] = None,
    registry: RegistryOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Print a schema. Its version, id and references go to standard error.

    Examples:

      ottla schema show orders-value > order.avsc

      ottla schema show --id 7
    """
    exclude({"SUBJECT": subject is not None, "--id": schema_id is not None})
    exclude({"--version": version is not None, "--id": schema_id is not None})
    if subject is None and not schema_id:
        raise typer.BadParameter("name a subject, or a schema with --id")
    client = registry_of(find_target(bootstrap), registry)
    if schema_id:
        fields = client.by_id(int(schema_id) if schema_id.isdecimal() else schema_id)
        label = f"Id {schema_id}"
    else:
        entry = client.version(subject or "", version)
        _report_alias(subject or "", entry.subject)
        fields, label = (
            {**entry.fields},
            f"Version {entry.version} of {entry.subject}, id {entry.id}",
        )
    kind = fields["schemaType"] = str(fields.get("schemaType") or "AVRO")
    if json_output:
        print_json(fields)
        return
    note(visible(f"{label}, {KIND_NAMES.get(kind, kind)}."))
    for reference in fields.get("references") or ():
        note(
            visible(f"Reference: {reference['name']}={reference['subject']}:{reference['version']}")
        )
    text = readable(kind, str(fields.get("schema", "")))
    if sys.stdout.isatty():
        say(text)
    else:
        write(text.encode(errors="backslashreplace") + b"\n")
        flush()


@app.command()
def register(
    subject: SubjectArgument,
    file: FileArgument,
    kind: KindOption = None,
    reference: ReferenceOption = None,
    normalize: NormalizeOption = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    registry: RegistryOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Register a schema as the next version of a subject, unless the subject has it already.

    Examples:

      ottla schema register orders-value order.avsc

      ottla schema register orders-value order.avsc --reference shop.Address=address:2
    """
    executed = is_executed(dry_run, execute, by_default=True)
    client = registry_of(find_target(bootstrap), registry)
    body = read_schema(client, file, kind and kind.name, reference or [], subject)
    if not executed:
        if not _check_compatibility(
            client, subject, body, None, normalize=normalize, json_output=json_output
        ):
            raise typer.Exit(1)
        note("Nothing was changed.")
        return
    path = ("subjects", subject, "versions")
    try:
        response = client.object("POST", *path, body=body, normalize=normalize)
    except RegistryError as error:
        raise RegistryError(_add_reference_hint(str(error)), error.status, error.code) from None
    if not response.get("version"):  # older registries return only the id
        response = client.object("POST", "subjects", subject, body=body, normalize=normalize)
    subject = _report_alias(subject, str(response.get("subject") or subject.removeprefix(":.:")))
    if json_output:
        print_json(
            {"subject": subject, "version": response.get("version"), "id": response.get("id")}
        )
    else:
        label = f"version {response.get('version')} of {subject}"
        say(visible(f"The schema is {label}, and has the id {response.get('id')}."))


@app.command()
def check(
    subject: SubjectArgument,
    file: FileArgument,
    kind: KindOption = None,
    reference: ReferenceOption = None,
    normalize: NormalizeOption = False,
    version: Annotated[
        int | None,
        typer.Option(
            min=1, help="Compare with this version. Default: as the subject's level demands."
        ),
    ] = None,
    registry: RegistryOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Check that a schema is valid and compatible, without registering it.

    The exit code is 0 if it is, and 3 if the registry would refuse it. It is 1 if the file cannot
    be read or the registry cannot be asked. A new subject accepts any valid schema.

    Example, for the CI of a pull request:

      ottla schema check orders-value order.avsc --cluster production
    """
    client = registry_of(find_target(bootstrap), registry)
    body = read_schema(client, file, kind and kind.name, reference or [], subject)
    if not _check_compatibility(
        client, subject, body, version, normalize=normalize, json_output=json_output
    ):
        raise typer.Exit(REFUSED)


def _check_compatibility(
    client: RegistryClient,
    subject: str,
    body: dict[str, Any],
    version: int | None,
    *,
    normalize: bool,
    json_output: bool,
) -> bool:
    """Print whether the subject would accept the schema in `body`, and return that."""
    is_new = False
    try:
        _report_alias(subject, client.version(subject, version).subject)
    except RegistryError as error:
        if error.code != SUBJECT_NOT_FOUND or version is not None:
            raise
        is_new = True
    path = ("compatibility", "subjects", subject, "versions", *([str(version)] if version else []))
    try:
        response = client.object("POST", *path, body=body, verbose=True, normalize=normalize)
    except RegistryError as error:
        if error.status != 422:
            raise
        response = {"messages": [str(error)]}
    is_compatible = response.get("is_compatible") is True
    reasons = [_add_reference_hint(str(message)) for message in response.get("messages") or ()]
    if json_output:
        print_json(
            {"subject": subject, "compatible": is_compatible, "new": is_new, "reasons": reasons}
        )
    elif not is_compatible:
        lines = [
            f"Subject {subject} would refuse the schema:",
            *(f"  {reason}" for reason in reasons),
        ]
        say("\n".join(map(visible, lines)))
    elif is_new:
        say(visible(f"The schema is valid. There is no subject {subject} yet to compare it with."))
    else:
        say(visible(f"The schema is compatible with {subject}."))
    return is_compatible


def _add_reference_hint(refusal: str) -> str:
    """Append a hint about --reference to an error message, if it is about a missing reference."""
    is_missing = _MISSING_REFERENCE_PATTERN.search(refusal)
    return f"{refusal} (use --reference NAME=SUBJECT[:VERSION])" if is_missing else refusal


@app.command()
def delete(
    subject: SubjectArgument,
    version: Annotated[int | None, typer.Option(min=1, help="Default: all versions.")] = None,
    permanent: Annotated[
        bool,
        typer.Option(
            "--permanent",
            help="Also remove the schemas, so that their records cannot be decoded any more.",
        ),
    ] = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    registry: RegistryOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Delete a subject or one version. Consumers still find its schemas by id."""
    executed = is_executed(dry_run, execute, by_default=True)
    client = registry_of(find_target(bootstrap), registry)
    # Some other registries would delete the alias's target, instead of the alias.
    if target := client.alias_target(subject):
        raise RegistryError(
            f"subject {subject!r} is an alias of {target!r}, so nothing is deleted; name that "
            f"subject, or first remove the alias with DELETE {client.url}/config/"
            f"{quote(subject, safe=':')}"
        )
    path = ("subjects", subject, *(("versions", version) if version else ()))
    plan_path = path if version else (*path, "versions")
    planned = client.call("GET", *plan_path, deleted=permanent)
    versions = [version] if version else planned
    label = f"version{'s' * (len(versions) > 1)} {', '.join(map(str, versions))} of {subject}"
    if executed:
        if permanent and must_ask(yes):
            confirm([f"Records that use {label} cannot be decoded afterwards."], "Delete")
            if client.call("GET", *plan_path, deleted=permanent) != planned:
                raise StalePlanError(f"the versions of subject {subject!r} have changed")
        try:
            # A registry requires this soft deletion before a permanent one.
            client.call("DELETE", *path)
        except RegistryError as error:
            if not permanent or error.code not in _SOFT_DELETED_CODES:
                raise
        if permanent:
            client.call("DELETE", *path, permanent=True)
    if json_output:
        print_json(
            {"subject": subject, "versions": versions, "permanent": permanent, "executed": executed}
        )
    else:
        say(
            visible(
                f"{'Deleted' if executed else 'Would delete'} {label}{' for good' * permanent}."
            )
        )
