"""Translates the options of kafka-acls and `rpk acl` into `ottla acl` commands.

The two tools share the names of their options, but not their meaning:

                               kafka-acls        rpk
    a comma in a value         part of the name  separates names
    no operation, to add       All               an error
    no operation, to remove    the entry "All"   every entry
    no host, to remove         the host "*"      every host

An *entry* is one ACL entry. An Ottla command takes one principal and one permission (allow or
deny), so one typed line may become several commands. Deny entries are added first and removed last.
Otherwise a principal could have too much access between two of the commands.

`line.values(name)` returns what the user typed for an option of the other tool. A sentence in
`line.differences` names something that could not be translated. A sentence in `line.caveats` warns
that the translation behaves differently.
"""

from __future__ import annotations

import csv
import re
from dataclasses import replace
from typing import Final

from ottla.cli.habits.rules import CommandLine

_RESOURCE_TYPES_BY_ROLE: Final = {
    "produce": ("topic", "transactional-id"),
    "consume": ("topic", "group"),
}
"""The types of resources to which --producer and --consumer apply."""


def add(line: CommandLine) -> None:
    """Translate a command line that adds ACL entries."""
    grants = _operations_and_resources(line, default="all" if _is_kafka_acls(line) else "")
    commands = [
        _acl_command(line, permission, [principal, *grant], _host_options(line, permission))
        for permission in ("deny", "allow")
        for principal in _principals(line, permission)
        for grant in grants
    ]
    _set_translated_commands(line, commands)


def remove(line: CommandLine) -> None:
    """Translate a command line that removes ACL entries."""
    is_kafka_acls = _is_kafka_acls(line)
    principals = [
        (permission, principal)
        for permission in ("allow", "deny")
        for principal in _principals(line, permission)
    ]
    grants = _operations_and_resources(
        line, default="all" if is_kafka_acls and principals else "any"
    )
    commands = []
    for permission, principal in principals:
        hosts = _host_options(line, permission) or ([("--host", "*")] if is_kafka_acls else [])
        options = [(f"--{permission}",), *hosts]
        commands += [_acl_command(line, "remove", [principal, *grant], options) for grant in grants]
    if not principals:
        filters = [
            [(f"--{permission}",), *hosts]
            for permission in ("allow", "deny")
            if (hosts := _host_options(line, permission))
        ]
        # Without a filter, both tools also remove the entries that deny.
        for options in filters or [[("--allow",), ("--deny",)]]:
            commands += [_acl_command(line, "remove", ["any", *grant], options) for grant in grants]
        if is_kafka_acls and any(grant[0] != "any" for grant in grants):
            line.differences.append("Without a principal, kafka-acls removes every operation.")
    if not line.values("confirmed") and not line.has("--dry-run"):
        line.caveats.append("Ottla removes the entries without asking; --dry-run shows them first.")
    if not is_kafka_acls and not line.values("literal") and not line.has("--prefix"):
        line.caveats.append("For a named resource, rpk also removes prefixes; these need --prefix.")
    _set_translated_commands(line, commands)


def show(line: CommandLine) -> None:
    """Translate a command line that lists ACL entries."""
    permissions = [name for name in ("allow", "deny") if line.values(name)]
    for permission in permissions:
        line.options += [("--principal", name) for name in _principals(line, permission)]
    line.options += [(f"--{permission}",) for permission in permissions]
    if resources := _resources(line):
        line.options += [("--resource", resource) for resource in resources]
        line.caveats.append("Ottla also lists the wildcards and prefixes that match the resource.")


def _is_kafka_acls(line: CommandLine) -> bool:
    """Whether the line is for kafka-acls rather than rpk.

    The field "script" marks an option that only kafka-acls has, such as --add.
    """
    return bool(line.tool or line.values("script"))


def _field_values(line: CommandLine, field: str) -> list[str]:
    """Return the names that were typed for an option, split or trimmed as the other tool would."""
    values = line.values(field)
    if not _is_kafka_acls(line):
        rows = csv.reader(" ".join(value.splitlines()) for value in values)
        # Keep an empty name, since a command without a name would select all resources.
        return [name for row in rows for name in row or [""]]
    return values if field == "transactional-id" else [value.strip() for value in values]


def _principals(line: CommandLine, permission: str) -> list[str]:
    names = _field_values(line, permission)
    if _is_kafka_acls(line) and not all(":" in name for name in names):
        line.differences.append("kafka-acls refuses a principal without a type, such as User:.")
    if line.values(f"{permission}-host") and not names:
        line.differences.append(f"--{permission}-host needs --{permission}-principal.")
    return [name if ":" in name else f"User:{name}" for name in names]


def _host_options(line: CommandLine, permission: str) -> list[tuple[str, ...]]:
    return [("--host", host) for host in _field_values(line, f"{permission}-host")]


def _resources(line: CommandLine) -> list[str]:
    resources = []
    for kind in ("topic", "group", "transactional-id"):
        for name in _field_values(line, kind):
            if name == "*" and line.has("--prefix"):
                line.differences.append(
                    "The prefix * matches only names that begin with a star. Fill in PREFIX."
                )
                name = "PREFIX"
            resources.append(f"{kind}:{name}")
    if line.values("cluster") and line.has("--prefix"):
        line.differences.append("The cluster has no prefix; name it in a command of its own.")
    elif line.values("cluster"):
        resources.append("cluster")
    return resources


def _operations_and_resources(line: CommandLine, *, default: str) -> list[list[str]]:
    """Return the arguments of each command to generate: its operations, followed by its resources.

    `default` is the operation to use if the user typed none. It is empty if the other tool requires
    an operation.
    """
    resources = _resources(line)
    operations = ",".join(
        re.sub("(?<=[a-z])_?(?=[A-Z])|_", "-", name).lower()
        for name in _field_values(line, "operation")
    )
    if line.arguments or line.has("--cluster"):
        line.differences.append("Name each resource with an option; --cluster has no value.")
    if roles := [role for role in _RESOURCE_TYPES_BY_ROLE if line.values(role)]:
        if operations or line.values("deny"):
            line.differences.append("--producer and --consumer take no operation, and never deny.")
        return [[role, *_resources_of_role(line, role, resources)] for role in roles]
    if _is_kafka_acls(line) and any(
        re.search(r"(?i)[,_-]|^(any|produce|consume)$", name)
        for name in _field_values(line, "operation")
    ):
        line.differences.append("kafka-acls takes one operation per option, such as AlterConfigs.")
    if not (operations := operations or default):
        operations = "OPERATION"
        line.differences.append("Fill in OPERATION.")
    if not resources and (_is_kafka_acls(line) or operations != "any" or line.has("--prefix")):
        resources = ["RESOURCE"]
        line.differences.append("Fill in RESOURCE.")
    return [[operations, *resources]]


def _resources_of_role(line: CommandLine, role: str, resources: list[str]) -> list[str]:
    """Return the resources to which the role "produce" or "consume" applies, with a placeholder
    such as TOPIC for each missing one.
    """
    role_resources = [
        resource
        for resource in resources
        if resource.partition(":")[0] in _RESOURCE_TYPES_BY_ROLE[role]
    ]
    if role == "consume" and line.values("transactional-id") and not line.values("produce"):
        line.differences.append("--transactional-id needs --producer.")
    for kind in ("topic", "group") if role == "consume" else ("topic",):
        if not line.values(kind):
            role_resources.append(f"{kind}:{kind.upper()}")
            line.differences.append(f"Fill in {kind.upper()}.")
    return role_resources


def _acl_command(
    line: CommandLine, name: str, arguments: list[str], options: list[tuple[str, ...]]
) -> CommandLine:
    options = [*line.options, *options]
    return replace(
        line, command=["acl", name], arguments=arguments, options=options, further_commands=[]
    )


def _set_translated_commands(line: CommandLine, commands: list[CommandLine]) -> None:
    """Make `line` the first of `commands`, and store the rest as its `further_commands`."""
    if not commands:
        line.arguments = []
        return
    first, *line.further_commands = commands
    line.command, line.arguments, line.options = first.command, first.arguments, first.options
