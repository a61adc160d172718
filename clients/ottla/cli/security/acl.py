"""`ottla acl allow | deny | list | remove | test`.

An *entry* is one ACL entry. `Group:NAME` is a principal for a group of users, not a consumer group.
A user belongs to the groups that the cluster assigns to it, and to those in its OAuth token.

`acl test` reads the entries and evaluates them in this process. It represents each access to test
as an `Acl` too, and calls that a *request*.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Annotated, Final

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.terminal.output import note_line, print_json, print_table, say_line, suggest
from ottla.core.errors import ConfigError, ErrorCode, ProtocolError
lazy from ottla.client.admin import Admin
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.core.security.acl_words import (
    ANY,
    CONSUME,
    PRODUCE,
    Resource,
    as_json,
    command,
    each_operation,
    entries,
    filters,
    never_matches,
    parse_principal,
    parse_resource,
    question,
    several_principals_fault,
)
lazy from ottla.core.security.acls import (
    CLUSTER_NAME,
    GROUP_PREFIX,
    WILDCARD,
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    PatternType,
    ResourceType,
)
lazy from ottla.core.security.authorization import AccessRules, Decision, Rule, host_fault

app = typer.Typer(no_args_is_help=True)

DENIED: Final = 1
"""The exit code of `acl test` if an operation is denied."""
GROUPS_SHOWN_MAX: Final = 10

PrincipalArgument = Annotated[
    str,
    typer.Argument(
        metavar="PRINCIPAL",
        help="User:NAME, Group:NAME for the members of a group of users, or User:* for everyone.",
    ),
]
OperationsArgument = Annotated[
    str,
    typer.Argument(
        metavar="OPERATION",
        help="read, write, create, delete, alter, describe, alter-configs and so on, several with "
        "commas, or all. 'produce' and 'consume' mean what a producer or a consumer needs.",
    ),
]
ResourcesArgument = Annotated[
    list[str],
    typer.Argument(
        metavar="RESOURCE…",
        help="topic:NAME, group:NAME, transactional-id:NAME, subject:NAME, cluster, "
        "delegation-token:ID or user:NAME. The name * means all.",
    ),
]
PrefixOption = Annotated[
    bool, typer.Option("--prefix", help="For all resources whose name begins with NAME.")
]
HostsOption = Annotated[
    list[str] | None,
    typer.Option(
        "--host",
        metavar="ADDRESS",
        help="Only for clients from this address or range, such as 10.0.0.0/8. Repeatable.",
    ),
]
AllowOption = Annotated[bool, typer.Option("--allow", help="Only entries that allow.")]
DenyOption = Annotated[bool, typer.Option("--deny", help="Only entries that deny.")]


@app.callback()
def acl() -> None:
    """Control what each user may do.

    An entry that denies comes before all that allow. Nobody may do what no entry allows, except for
    the super users of the brokers.
    """


@app.command()
def allow(
    principal: PrincipalArgument,
    operations: OperationsArgument,
    resources: ResourcesArgument,
    prefix: PrefixOption = False,
    host: HostsOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Allow operations on resources.

    Examples:

      ottla acl allow User:alice read topic:orders

      ottla acl allow User:alice produce topic:orders

      ottla acl allow User:alice consume topic:orders group:billing

      ottla acl allow User:alice produce topic:orders subject:orders-value

      ottla acl allow Group:payments produce topic:payments- --prefix

      ottla acl allow User:shop produce topic:orders transactional-id:shop- --prefix
    """
    execute = is_executed(dry_run, execute, by_default=True)
    added = _parse_entries(
        AclPermission.ALLOW, principal, operations, resources, host, prefix=prefix
    )
    _add_acls(added, execute, bootstrap, json_output)


@app.command()
def deny(
    principal: PrincipalArgument,
    operations: OperationsArgument,
    resources: ResourcesArgument,
    prefix: PrefixOption = False,
    host: HostsOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Deny operations on resources, whatever other entries allow.

    Example:

      ottla acl deny User:alice write topic:orders
    """
    execute = is_executed(dry_run, execute, by_default=True)
    if operations in (PRODUCE, CONSUME):
        raise typer.BadParameter("deny single operations, such as write or read")
    added = _parse_entries(
        AclPermission.DENY, principal, operations, resources, host, prefix=prefix
    )
    _add_acls(added, execute, bootstrap, json_output)


@app.command(name="list")
def list_acls(
    principal: Annotated[
        str | None, typer.Option("--principal", metavar="PRINCIPAL", help="Only of this principal.")
    ] = None,
    resource: Annotated[
        str | None,
        typer.Option(
            "--resource",
            metavar="RESOURCE",
            help="Only entries that apply to this resource, such as topic:orders.",
        ),
    ] = None,
    allowing: AllowOption = False,
    denying: DenyOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """List access control entries.

    Examples:

      ottla acl list

      ottla acl list --resource topic:orders
    """
    try:
        parsed_principal = None if principal is None else parse_principal(principal)
        parsed_resource = None if resource is None else parse_resource(resource)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    acl_filter = AclFilter(principal=parsed_principal)
    if parsed_resource is not None:
        acl_filter = AclFilter(
            parsed_resource.type, PatternType.MATCH, parsed_resource.name, parsed_principal
        )
    with common.admin(bootstrap) as admin:
        entries = admin.describe_acls(
            replace(acl_filter, permission=_selected_permission(allowing, denying))
        )
    if json_output:
        print_json([as_json(entry) for entry in entries])
    elif entries:
        entries.sort(
            key=lambda entry: (entry.principal, entry.resource, entry.name, entry.operation)
        )
        print_table(
            ["Principal", "Permission", "Operation", "Resource", "Pattern", "Host"],
            [
                [
                    entry.principal,
                    words["permission"],
                    words["operation"],
                    str(Resource(entry.resource, entry.name)),
                    words["pattern"],
                    entry.host,
                ]
                for entry, words in zip(entries, map(as_json, entries), strict=True)
            ],
        )
    else:
        suggest("There are no such entries; 'ottla acl allow' adds one.")


@app.command()
def remove(
    principal: Annotated[
        str,
        typer.Argument(
            metavar="PRINCIPAL", help="User:NAME, Group:NAME, or 'any' for all principals."
        ),
    ],
    operations: Annotated[
        str, typer.Argument(metavar="[OPERATION]", help="As for 'allow'. Default: any.")
    ] = "any",
    resources: Annotated[
        list[str] | None,
        typer.Argument(metavar="[RESOURCE…]", help="As for 'allow'. Default: all resources."),
    ] = None,
    prefix: Annotated[
        bool, typer.Option("--prefix", help="Remove entries that were added with --prefix.")
    ] = False,
    host: HostsOption = None,
    allowing: Annotated[
        bool, typer.Option("--allow", help="Remove entries that allow. Default without --deny.")
    ] = False,
    denying: Annotated[bool, typer.Option("--deny", help="Remove entries that deny.")] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Remove entries, and show them.

    Entries that deny are removed only with --deny, since that can grant access. Without --host, the
    command removes the entries of all hosts; --host '*' selects those that have no host.

    Examples:

      ottla acl remove User:alice read topic:orders

      ottla acl remove User:alice write topic:orders --deny

      ottla acl remove User:alice --dry-run

      ottla acl remove any any topic:orders
    """
    execute = is_executed(dry_run, execute, by_default=True)
    if not resources and (operations != ANY or principal == ANY or prefix):
        raise typer.BadParameter("name the resources, such as topic:orders")
    try:
        parsed_resources = [parse_resource(text) for text in resources or ()]
        acl_filters = filters(principal, operations, parsed_resources, host or [], prefix=prefix)
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None
    permission = _selected_permission(allowing or not denying, denying)
    with common.admin(bootstrap) as admin:
        # Read first: the removal may end the caller's own right to read the entries.
        named = [
            entry for entry in admin.describe_acls() if any(f.matches(entry) for f in acl_filters)
        ]
        if execute:
            matches = admin.delete_acls([replace(f, permission=permission) for f in acl_filters])
        else:
            matches = [
                entry for entry in named if permission in (AclPermission.ANY, entry.permission)
            ]
    for entry in () if allowing or denying else named:
        if entry.permission is AclPermission.DENY:
            note_line(f"Kept, since only --deny removes it: {command(entry)}")
    if not matches:
        raise ConfigError("no entry matches; 'ottla acl list' shows all")
    if json_output:
        print_json(
            {"removed" if execute else "would_remove": [as_json(entry) for entry in matches]}
        )
    for entry in () if json_output else matches:
        say_line(f"{'Removed' if execute else 'Would remove'}: {command(entry)}")


@app.command(name="test")
def decide(
    principal: PrincipalArgument,
    operations: OperationsArgument,
    resources: ResourcesArgument,
    host: Annotated[
        str,
        typer.Option(
            "--host",
            metavar="ADDRESS",
            help="Address of the client. Default: an address that no entry names.",
        ),
    ] = "*",
    token_groups: Annotated[
        list[str] | None,
        typer.Option(
            "--member-of",
            metavar="GROUP",
            help="A group that the user's OAuth token names. Repeatable. The groups that the "
            "cluster assigns to the user always count.",
        ),
    ] = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Say whether a user may do something, and which entry or group decides.

    The exit code is 0 if everything is allowed, else 1.

    Examples:

      ottla acl test User:alice read topic:orders

      ottla acl test User:alice consume topic:orders group:billing --host 10.0.0.7

      ottla acl test User:alice write topic:payments --member-of payments
    """
    requests = each_operation(
        _parse_entries(AclPermission.ALLOW, principal, operations, resources, [host], prefix=False)
    )
    with common.admin(bootstrap) as admin:
        rules = _read_access_rules(admin)
        kind, _, name = requests[0].principal.partition(":")
        accounts = admin.describe_accounts([name]) if kind == "User" else []
    groups = {group.removeprefix(GROUP_PREFIX) for group in token_groups or ()}
    groups.update(*(account.groups for account in accounts))
    if any(account.is_cut_off for account in accounts):
        decisions = [(request, Decision(False, Rule.CUT_OFF)) for request in requests]
    else:
        decisions = [
            (request, _decide_authorization(rules, request, groups)) for request in requests
        ]
    if json_output:
        print_json(
            [
                {
                    **as_json(request),
                    "permission": "allow" if decision.is_allowed else "deny",
                    "rule": decision.rule.name.lower().replace("_", "-"),
                    "entry": None if decision.acl is None else as_json(decision.acl),
                    "group": decision.group,
                }
                for request, decision in decisions
            ]
        )
    else:
        for request, decision in decisions:
            result = "allowed" if decision.is_allowed else "denied"
            reason = decision.reason if decision.acl is None else command(decision.acl)
            say_line(f"{result}: {question(request)} ({reason})")
        if rules is not None and kind == "User":
            _note_groups_changing_result(rules, decisions, groups)
    if not all(decision.is_allowed for _, decision in decisions):
        raise typer.Exit(DENIED)


def _selected_permission(allowing: bool, denying: bool) -> AclPermission:
    """Return the permission by which --allow and --deny filter. It is ANY for both or neither."""
    if allowing == denying:
        return AclPermission.ANY
    return AclPermission.ALLOW if allowing else AclPermission.DENY


def _note_groups_changing_result(
    rules: AccessRules, decisions: Sequence[tuple[Acl, Decision]], groups: set[str]
) -> None:
    """Print the user groups whose membership would change one of the decisions.

    The user's OAuth token may list further groups. This command cannot see that token, so its
    result may differ from the broker's.
    """
    for verb, is_allowed in (("deny", True), ("allow", False)):
        requests = [
            request
            for request, decision in decisions
            if decision.is_allowed == is_allowed and decision.rule is not Rule.CUT_OFF
        ]
        deciding_groups = [
            f"'{group}'"
            for group in sorted(rules.referenced_user_groups() - groups)
            if any(
                _decide_authorization(rules, request, groups | {group}).is_allowed != is_allowed
                for request in requests
            )
        ]
        if deciding_groups:
            names = ", ".join(deciding_groups[:GROUPS_SHOWN_MAX])
            names += ", …" if len(deciding_groups) > GROUPS_SHOWN_MAX else ""
            note_line(
                f"These groups would {verb} it: {names}. If the user's token names one, "
                "letter by letter, add --member-of."
            )


def _read_access_rules(admin: Admin) -> AccessRules | None:
    """Return the ACLs and settings that the brokers enforce, or None without an authorizer."""
    try:
        acls = admin.describe_acls()
    except ProtocolError as error:
        if error.code is ErrorCode.SECURITY_DISABLED:
            return None
        raise
    try:
        broker = admin.describe_cluster().brokers[0]
        entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker.broker_id)))
    except ProtocolError:
        note_line("The settings of the brokers cannot be read: super.users is ignored.")
        entries = []
    settings = {entry.name: entry.value or "" for entry in entries}
    return AccessRules(
        acls,
        super_users=[user.strip() for user in settings.get("super.users", "").split(";")],
        allow_if_no_acl=settings.get("allow.everyone.if.no.acl.found") == "true",
    )


def _decide_authorization(
    rules: AccessRules | None, request: Acl, groups: Collection[str]
) -> Decision:
    """Decide one access for a member of `groups`. `rules` is None without an authorizer."""
    if rules is None:
        return Decision(True, Rule.NO_AUTHORIZER)
    client = rules.client(request.principal, request.host, groups)
    if request.operation is Operation.CREATE and request.resource is ResourceType.TOPIC:
        # The Create permission on the cluster allows creating any topic.
        decision = client.decide(Operation.CREATE, ResourceType.CLUSTER, CLUSTER_NAME)
        if decision.is_allowed:
            return decision
    return client.decide(request.operation, request.resource, request.name)


def _parse_entries(
    permission: AclPermission,
    principal: str,
    operations: str,
    resources: Sequence[str],
    hosts: Sequence[str] | None,
    *,
    prefix: bool,
) -> list[Acl]:
    if fault := several_principals_fault(principal):
        raise typer.BadParameter(fault)
    for host in hosts or ():
        if fault := host_fault(host):
            raise typer.BadParameter(fault, param_hint="--host")
    try:
        return entries(
            permission,
            parse_principal(principal),
            operations,
            [parse_resource(text) for text in resources],
            hosts or [WILDCARD],
            prefix=prefix,
        )
    except ValueError as error:
        raise typer.BadParameter(str(error)) from None


def _add_acls(acls: list[Acl], execute: bool, bootstrap: str | None, json_output: bool) -> None:
    for reason in dict.fromkeys(filter(None, map(never_matches, acls))):
        note_line(f"warning: {reason}.")
    if execute:
        with common.admin(bootstrap) as admin:
            admin.create_acls(acls)
    if json_output:
        print_json({"added" if execute else "would_add": [as_json(entry) for entry in acls]})
    for entry in () if json_output else acls:
        say_line(f"{'Added' if execute else 'Would add'}: {command(entry)}")
