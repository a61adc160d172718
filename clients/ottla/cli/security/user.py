"""`ottla user add | list | remove | password | join | leave | cut-off | readmit`.

Passwords are SCRAM credentials, as in Kafka. Ottla adds an `Account` for each user, which stores
the user's groups and whether the user is *cut off*. The groups are groups of users for ACLs
(`Group:NAME`), not consumer groups. A user who is cut off has all connections closed, and cannot
log in until an operator *readmits* the user.
"""

from __future__ import annotations

import shlex
import sys
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from datetime import timedelta
from typing import Annotated, Final
lazy import secrets
lazy from collections.abc import Collection, Iterator

import typer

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
from ottla.cli.terminal.output import note_line, print_json, print_table, say_line, suggest, visible
from ottla.core.errors import ConfigError, ErrorCode, OttlaError, ProtocolError
lazy from ottla.client.admin import Admin
lazy from ottla.client.administration.accounts import alter_groups, set_cut_off
lazy from ottla.client.administration.passwords import PasswordResult, old_password_time
lazy from ottla.client.administration.user_removal import (
    UserRemoval,
    describe_group_denials,
    plan_removals,
    remove_user,
)
lazy from ottla.client.administration.users import is_portable
lazy from ottla.client.configs import ConfigResource, ResourceKind
lazy from ottla.client.errors import UnsupportedApiError
lazy from ottla.client.settings.cluster_settings import read_secret
lazy from ottla.client.settings.target import find_target, warn_once
lazy from ottla.core.security import acl_words
lazy from ottla.core.security.accounts import Account, CutOffEffect, keep_old_fault, user_name_fault
lazy from ottla.core.security.scram import ScramMechanism
lazy from ottla.core.text.terminal_input import ask_password
lazy from ottla.core.text.units import parse_duration_ms, time_text

app = typer.Typer(no_args_is_help=True)

ITERATIONS_MIN: Final = 4096
ITERATIONS_MAX: Final = 16384
GENERATED_BYTES: Final = 24
"""The number of random bytes in a generated password."""
UserArgument = Annotated[
    str, typer.Argument(metavar="USER", help="The name, as in access control entries.")
]
GroupsArgument = Annotated[list[str], typer.Argument(metavar="GROUP…", help="One or more groups.")]
GenerateOption = Annotated[
    bool, typer.Option("--generate", help="Generate a password, and show it once.")
]
KeepOldOption = Annotated[
    str | None,
    typer.Option(
        "--keep-old",
        metavar="DURATION",
        help="Let the old password work for this time, such as 24h, or until the next change. "
        "Default: close its connections at once.",
    ),
]


@app.callback()
def user() -> None:
    """Manage users: their passwords (SCRAM), their groups, and cutting them off."""


@app.command()
def add(
    name: Annotated[str, typer.Argument(metavar="USER")],
    new_password_file: Annotated[
        str | None,
        typer.Option(
            "--new-password-file",
            metavar="FILE",
            help="File with the user's password. Default: ask for it.",
        ),
    ] = None,
    generate: GenerateOption = False,
    keep_old: KeepOldOption = None,
    mechanism: Annotated[
        list[str] | None,
        typer.Option(
            "--mechanism",
            metavar="NAME",
            help="SCRAM-SHA-256 or SCRAM-SHA-512. Repeatable. Default: both. The password of "
            "any other mechanism is removed.",
        ),
    ] = None,
    iterations: Annotated[
        int,
        typer.Option(
            "--iterations",
            min=ITERATIONS_MIN,
            max=ITERATIONS_MAX,
            help="How often the password is hashed.",
        ),
    ] = ITERATIONS_MIN,
    password_file: Annotated[str | None, typer.Option("--password-file", hidden=True)] = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Add a user, or give an existing user another password.

    The connections of the old password are closed, unless --keep-old is given.

    Examples:

      ottla user add alice

      ottla user add alice --generate

      ottla user add alice --new-password-file alice.password

      ottla user add alice --generate --keep-old 24h
    """
    if password_file is not None:
        # Here, --password-file could mean the new user's password or the password with which the
        # administrator logs in. A wrong guess would give the new user the administrator's password.
        raise typer.BadParameter(
            f"use --new-password-file for the password of {visible(name)}, and write "
            "--password-file with your own password before 'user'"
        )
    execute = is_executed(dry_run, execute, by_default=True)
    mechanisms = [_parse_mechanism(text) for text in mechanism or ()] or list(ScramMechanism)
    if generate and new_password_file is not None:
        raise typer.BadParameter("--generate and --new-password-file exclude each other")
    overlap = _parse_keep_old(keep_old)
    if overlap and (mechanism or iterations != ITERATIONS_MIN):
        raise typer.BadParameter("--keep-old excludes --mechanism and --iterations")
    password = _new_password(name, new_password_file, generate=generate) if execute else None
    if password is not None:
        _warn_if_not_portable(password)
    with ExitStack() as storing, common.admin(bootstrap) as admin:
        existing_users = admin.describe_users([name])
        accounts = admin.describe_accounts([name])
        exists, outcome = bool(existing_users), None
        if not exists and (fault := user_name_fault(name)):
            raise ConfigError(visible(fault))
        if overlap and not exists:
            raise ConfigError(
                f"there is no user '{visible(name)}' whose password --keep-old could keep"
            )
        if exists:
            _warn_of_kept_password(admin, name)
        if password is not None:
            storing.enter_context(_may_be_stored(name, password if generate else None, json_output))
            outcome = admin.set_password(
                name, password, mechanisms=mechanisms, iterations=iterations, keep_old=overlap
            )
    if overlap:
        mechanisms = [*existing_users[0].iterations]
    if exists:
        _note_old_password(outcome, overlap)
    if name.startswith("User:"):
        note_line(
            f"warning: 'User:' is part of this name: the user logs in as {name}, and its rights "
            f"are those of User:{name}. You probably mean {name.removeprefix('User:')}."
        )
    for old in (
        key for existing in existing_users for key in existing.iterations if key not in mechanisms
    ):
        note_line(
            f"{name} {'loses' if execute else 'would lose'} the password for {old.sasl_name}."
        )
    for account in accounts:
        if account.is_cut_off:
            note_line(
                f"{name} is cut off, and cannot log in before {_command_hint('readmit', name)}."
            )
        if account.groups and not exists:
            note_line(f"{name} is in groups already: {', '.join(account.groups)}.")
    if json_output:
        password_field = {"password": password} if generate and execute else {}
        names = [scram.sasl_name for scram in mechanisms]
        result = "changed" if exists else "added"
        print_json(
            {
                "user": name,
                "result": result if execute else None,
                "mechanisms": names,
                **password_field,
            }
        )
        return
    if not execute:
        say_line(f"The password of {name} would change." if exists else f"{name} would be added.")
        return
    say_line(f"Changed the password of {name}." if exists else f"Added user {name}.")
    if generate:
        say_line(f"Password: {password}")


@app.command(name="list")
def list_users(
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List the users who have a password or groups, or are cut off.

    Example:

      ottla user list
    """
    with common.admin(bootstrap) as admin:
        passwords = {user.name: user.iterations for user in admin.describe_users()}
        accounts = {account.name: account for account in admin.describe_accounts()}
    accounts = {
        name: account for name, account in accounts.items() if account.groups or account.is_cut_off
    }
    users = [
        replace(accounts.get(name, Account(name)), iterations=passwords.get(name, {}))
        for name in sorted({*passwords, *accounts})
    ]
    if names_only:
        print_names((account.name for account in users), json_output=json_output)
        return
    if json_output:
        print_json(
            [
                {
                    "user": account.name,
                    "mechanisms": {
                        key.sasl_name: count for key, count in account.iterations.items()
                    },
                    "groups": list(account.groups),
                    "cut_off": account.is_cut_off,
                }
                for account in users
            ]
        )
    elif users:
        rows = [
            [
                account.name,
                ", ".join(key.sasl_name for key in account.iterations) or "-",
                ", ".join(account.groups) or "-",
                "cut off" if account.is_cut_off else "active",
            ]
            for account in users
        ]
        columns = 4 if accounts else 2
        titles = ["User", "Mechanisms", "Groups", "State"]
        print_table(titles[:columns], [row[:columns] for row in rows])
    else:
        suggest("There are no users; 'ottla user add NAME' adds one.")


@app.command()
def remove(
    names: Annotated[list[str], typer.Argument(metavar="USER…", help="One or more users.")],
    keep_rights: Annotated[
        bool,
        typer.Option(
            "--keep-rights", help="Keep the users' entries and groups, for a user of the same name."
        ),
    ] = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Remove users: their passwords, connections, delegation tokens, allow entries and groups.

    A removal never grants access. Denials, groups that only deny, and entries without which a
    resource would be open to everyone stay, and are listed. The denials of other groups are copied
    to the user. You cannot remove yourself.

    Example:

      ottla user remove alice bob
    """
    execute = is_executed(dry_run, execute, by_default=True)
    target, asks = find_target(bootstrap), execute and must_ask(yes)
    own_name = target.security.user if target.security else None
    with common.admin(target) as admin:
        names = [_resolve_user_name(admin, name) for name in names]
        if own_name is not None and own_name in names:
            raise ConfigError(
                f"you are logged in as '{visible(own_name)}'; log in as another administrator "
                "to remove it"
            )
        removals = plan_removals(admin.cluster, names, keep_rights=keep_rights)
        if missing := [removal.name for removal in removals if not removal.removes]:
            raise ConfigError(
                f"there is no user '{visible(missing[0])}'; 'ottla user list' shows all"
            )
        risks = _lockout_warnings(admin, removed=names)
        risks += [
            f"{removal.name} has no password. A certificate or an OAuth token still logs in until "
            f"{_command_hint('cut-off', removal.name)}."
            for removal in removals
            if not removal.has_password
        ]
        details = [line for removal in removals for line in _removal_lines(removal)]
        if asks and (risks or any(removal.entries or removal.groups for removal in removals)):
            confirm([*details, *risks], f"Remove {', '.join(names)}")
        else:
            for line in (*details, *(f"warning: {risk}" for risk in risks)):
                note_line(line)
        for removal in removals if execute else ():
            remove_user(admin.cluster, removal)
    if json_output:
        print_json(
            [
                {
                    "user": removal.name,
                    "removed": execute,
                    "tokens": list(removal.tokens),
                    "entries": [acl_words.as_json(entry) for entry in removal.entries],
                    "groups": list(removal.groups),
                    "stays": list(removal.stays),
                }
                for removal in removals
            ]
        )
    else:
        verb = "Removed" if execute else "Would remove"
        say_line(f"{verb} {', '.join(names)}.")


def _removal_lines(removal: UserRemoval) -> list[str]:
    return [
        f"{removal.name} loses:",
        *(f"  {line}" for line in removal.removes),
        *(["This stays, also for a new user of that name:"] if removal.stays else []),
        *(f"  {line}" for line in removal.stays),
    ]


@app.command(name="password")
def change_password(
    new_password_file: Annotated[
        str | None,
        typer.Option(
            "--new-password-file",
            metavar="FILE",
            help="File with your new password. Default: ask for it.",
        ),
    ] = None,
    generate: GenerateOption = False,
    keep_old: KeepOldOption = None,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Change your own password. It needs no right.

    The connections of the old password are closed, unless --keep-old is given.

    Example:

      ottla --user alice user password
    """
    execute = is_executed(dry_run, execute, by_default=True)
    if generate and new_password_file is not None:
        raise typer.BadParameter("--generate and --new-password-file exclude each other")
    target = find_target(bootstrap)
    security = target.security
    name, current = (security.user, security.password) if security else (None, None)
    if not name or not current:
        raise ConfigError("log in with your current password: ottla --user NAME user password")
    password_field, overlap, outcome = {}, _parse_keep_old(keep_old), None
    with ExitStack() as storing, common.admin(target) as admin:
        # Log in first, so that a wrong current password fails before the prompt for the new one.
        admin.describe_accounts([name])
        _warn_of_kept_password(admin, name)
        if execute:
            password = _new_password(name, new_password_file, generate=generate)
            _warn_if_not_portable(password)
            storing.enter_context(_may_be_stored(name, password if generate else None, json_output))
            outcome = admin.change_password(name, current, password, keep_old=overlap)
            password_field = {"password": password} if generate else {}
    _note_old_password(outcome, overlap)
    if json_output:
        print_json({"user": name, "result": "changed" if execute else None, **password_field})
        return
    say_line(
        f"Changed the password of {name}." if execute else f"The password of {name} would change."
    )
    if password_field:
        say_line(f"Password: {password}")
    if execute:
        suggest("Put it into the files and programs that have the old one.")


@app.command()
def join(
    name: UserArgument,
    groups: GroupsArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Put a user into groups. The rights of Group:NAME then apply to it, also on open connections.

    Example:

      ottla user join alice payments oncall
    """
    execute = is_executed(dry_run, execute, by_default=True)
    _alter_groups(bootstrap, name, groups, joins=True, execute=execute, json_output=json_output)


@app.command()
def leave(
    name: UserArgument,
    groups: GroupsArgument,
    deny: Annotated[
        bool,
        typer.Option("--deny", help="Also leave groups with denials, which can grant access."),
    ] = False,
    yes: YesOption = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Take a user out of groups. The groups in its OAuth token stay.

    Example:

      ottla user leave alice oncall
    """
    execute = is_executed(dry_run, execute, by_default=True)
    _alter_groups(
        bootstrap,
        name,
        groups,
        joins=False,
        execute=execute,
        yes=yes,
        deny=deny,
        json_output=json_output,
    )


def _alter_groups(
    bootstrap: str | None,
    name: str,
    groups: list[str],
    *,
    joins: bool,
    execute: bool,
    json_output: bool,
    yes: bool = False,
    deny: bool = False,
) -> None:
    if joins and name.lower().startswith("group:"):
        raise ConfigError(
            f"'{visible(name)}' names a group; the first argument is the user who joins"
        )
    group_names = {group.removeprefix("Group:") for group in groups}
    with common.admin(bootstrap) as admin:
        account = _describe_account(admin, name)
        name = account.name
        _warn_if_unknown_user(admin, account)
        if not joins:
            _check_lifted_denials(admin, name, group_names.intersection(account.groups), deny=deny)
            risks = _lockout_warnings(admin, leaver=name, left=group_names)
            _warn_or_ask(risks, f"Take {name} out", asks=execute and must_ask(yes))
        if not joins and (unknown := sorted(group_names.difference(account.groups))):
            note_line(f"warning: {name} was not in {', '.join(unknown)}.")
        if joins and (with_comma := sorted(group for group in group_names if "," in group)):
            note_line(
                f"warning: '{with_comma[0]}' is one group; separate several groups with spaces."
            )
        if execute:
            added, removed = (group_names, ()) if joins else ((), group_names)
            _report_unconfirmed_brokers(admin, alter_groups(admin.cluster, name, added, removed))
    groups_after = sorted(
        group_names.union(account.groups) if joins else set(account.groups) - group_names
    )
    if json_output:
        print_json({"user": name, "groups": groups_after, "changed": execute})
    else:
        say_line(
            f"{name} {'is' if execute else 'would be'} in {', '.join(groups_after) or 'no group'}."
        )


def _check_lifted_denials(admin: Admin, name: str, groups: Collection[str], *, deny: bool) -> None:
    """List the denials that leaving `groups` lifts. Raises ConfigError for them without `deny`."""
    if not (denials := describe_group_denials(admin.cluster, groups)):
        return
    note_line(f"Leaving lifts these denials for {name}:")
    for denial in denials:
        note_line(f"  {acl_words.command(denial)}")
    if not deny:
        raise ConfigError(
            "lifting a denial can grant access, and needs --deny; nothing was changed"
        )


@app.command(name="cut-off")
def cut_off(
    name: UserArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Close a user's connections and sessions on all brokers, and end its delegation tokens.

    The user cannot log in, by any means, until 'ottla user readmit'. The exit code is 1 if a broker
    has not confirmed it.

    Example:

      ottla user cut-off mallory
    """
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        account = _describe_account(admin, name)
        name = account.name
        unconfirmed = admin.cut_off_user(name) if execute else []
        effect = admin.describe_cut_off(name) if execute and not unconfirmed else None
        if not (effect and (effect.connections or effect.sessions)):
            _warn_if_unknown_user(admin, account)
            if effect and effect.similar_users:
                note_line(f"Still logged in: {', '.join(effect.similar_users)}. Did you mean that?")
    if json_output:
        print_json(
            {
                "user": name,
                "cut_off": execute,
                "unconfirmed_brokers": unconfirmed,
                "ended_connections": effect.connections if effect else None,
                "ended_sessions": effect.sessions if effect else None,
            }
        )
    elif not execute:
        say_line(f"Would cut off {name}.")
    elif not unconfirmed:
        say_line(f"Cut off {name} on all brokers.{_ended_sessions_text(effect)}")
    if unconfirmed:
        note_line(
            f"{name} is cut off, but these brokers have not confirmed it: "
            f"{', '.join(map(str, unconfirmed))}. A stopped broker applies it when it starts. One "
            "that runs may still serve the user: stop it, or run this command again."
        )
        raise typer.Exit(1)


@app.command()
def readmit(
    name: UserArgument,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Let a user who is cut off log in again. Earlier sessions and tokens stay ended.

    Its password and its certificate work again. If one has leaked, replace it first.

    Example:

      ottla user readmit mallory
    """
    execute = is_executed(dry_run, execute, by_default=True)
    with common.admin(bootstrap) as admin:
        name = _resolve_user_name(admin, name)
        was_cut_off = any(account.is_cut_off for account in admin.describe_accounts([name]))
        if execute:
            _report_unconfirmed_brokers(admin, set_cut_off(admin.cluster, name, is_cut_off=False))
    if json_output:
        print_json({"user": name, "readmitted": execute and was_cut_off})
    elif was_cut_off:
        say_line(f"Readmitted {name}." if execute else f"Would readmit {name}.")
    else:
        say_line(f"{name} is not cut off.")


def _report_unconfirmed_brokers(admin: Admin, unconfirmed: list[int]) -> None:
    """Report the brokers in `unconfirmed`, which have not confirmed that they applied a change.

    Raises OttlaError if one of them is live, since it may still serve clients with the old state. A
    stopped or fenced broker causes only a warning, because it applies the change before it rejoins.
    """
    if not unconfirmed:
        return
    brokers = ", ".join(map(str, unconfirmed))
    sentence = f"the change is stored, but these brokers have not confirmed it: {brokers}"
    if any(broker.broker_id in unconfirmed for broker in admin.describe_cluster().brokers):
        raise OttlaError(f"{sentence}; run this command again")
    note_line(f"warning: {sentence}. They are stopped or fenced, and apply it when they return.")


def _resolve_user_name(admin: Admin, text: str) -> str:
    """Return the user name that `text` means, by removing an optional prefix "User:".

    The prefix is kept if a user exists whose name really begins with it.
    """
    short = text.removeprefix("User:")
    if short == text:
        return text
    if admin.describe_users([text]) or any(
        account.groups or account.is_cut_off for account in admin.describe_accounts([text])
    ):
        note_line(f"warning: this applies to the user with the name '{text}', not to '{short}'.")
        return text
    return short


def _describe_account(admin: Admin, text: str) -> Account:
    accounts = admin.describe_accounts([_resolve_user_name(admin, text)])
    if not accounts:
        raise ConfigError("groups of users and cut-offs need Ottla 0.3 or later")
    return accounts[0]


def _warn_if_unknown_user(admin: Admin, account: Account) -> None:
    """Warn of a user without a password or groups.

    Any name is accepted, because users with a certificate or a token need no password. Without the
    warning, a mistyped name would look like a success. So would a name that lacks the prefix of its
    identity provider.
    """
    # `iterations` has an entry for each SCRAM mechanism for which the user has a password.
    if account.iterations or account.groups:
        return
    name, settings = account.name, _broker_settings(admin)
    prefixes = {settings.get("ottla.oauthbearer.name.prefix", "")}
    if settings.get("http.oidc.issuer"):
        prefixes.add(settings.get("http.oidc.user.prefix", ""))
    used_prefixes = sorted(filter(None, prefixes))
    if used_prefixes and not name.startswith(tuple(used_prefixes)):
        prefixed = " or ".join(prefix + name for prefix in used_prefixes)
        advice = f"Users of an identity provider have a prefix: {prefixed}."
    else:
        advice = (
            "Check that it is exactly the name in the user's certificate or token, after the "
            "prefix of its issuer, if any."
        )
    note_line(f"warning: {name} has no password here. {advice}")


def _ended_sessions_text(effect: CutOffEffect | None) -> str:
    if effect is None:
        return ""
    if not (effect.connections or effect.sessions):
        return " Nobody with this name had a connection or a console session."
    counts = (effect.connections, "connection"), (effect.sessions, "console session")
    ended = [f"{count} {noun}{'' if count == 1 else 's'}" for count, noun in counts]
    return f" Ended {' and '.join(ended)}."


def _broker_settings(admin: Admin) -> dict[str, str]:
    """Return a broker's settings, or an empty dict if they cannot be read.

    The settings are used only for warnings, so an error is ignored.
    """
    try:
        broker = admin.describe_cluster().brokers[0]
        entries = admin.describe_configs(ConfigResource(ResourceKind.BROKER, str(broker.broker_id)))
    except OttlaError:
        return {}
    return {entry.name: entry.value or "" for entry in entries}


def _lockout_warnings(
    admin: Admin, *, removed: Collection[str] = (), leaver: str = "", left: Collection[str] = ()
) -> list[str]:
    """Return a warning if the change leaves no super user who can log in with a password.

    The change either removes the users in `removed`, or takes the user `leaver` out of the groups
    in `left`.
    """
    super_users = {
        principal.strip() for principal in _broker_settings(admin).get("super.users", "").split(";")
    }
    if not any(super_users):
        return []
    accounts = {account.name: account for account in admin.describe_accounts()}

    def is_super(name: str, without: Collection[str] = ()) -> bool:
        account = accounts.get(name)
        groups = (
            [f"Group:{group}" for group in account.groups if group not in without]
            if account
            else []
        )
        return not (account and account.is_cut_off) and bool(
            super_users & {f"User:{name}", *groups}
        )

    super_names = [
        description.name for description in admin.describe_users() if is_super(description.name)
    ]
    if not super_names:
        return []
    for user in super_names:
        lost_groups = left if user == leaver else ()
        if user not in removed and is_super(user, lost_groups):
            return []
    return [f"After this, no super user can log in with a password. Now: {', '.join(super_names)}."]


def _warn_or_ask(risks: list[str], action: str, *, asks: bool) -> None:
    if asks:
        confirm(risks, action)
        return
    for risk in risks:
        note_line(f"warning: {risk}")


def _command_hint(verb: str, *names: str) -> str:
    """Return an `ottla user` command to suggest in a message.

    The command is put in single quotes, so names that need quoting get double quotes. If a name is
    not safe in a shell even then, placeholders are printed instead of the names.
    """
    words = [name if shlex.quote(name) == name else f'"{name}"' for name in names]
    if any(name.startswith("-") or not set(name).isdisjoint("'\"$`\\!\n") for name in names):
        words = ["USER", "GROUP"][: len(names)]
    return f"'ottla user {verb} {' '.join(words)}'"


def _parse_keep_old(text: str | None) -> timedelta | None:
    if text is None:
        return None
    duration_ms = parse_duration_ms(text)
    if duration_ms is None:
        raise typer.BadParameter(
            f"expected a duration such as 30m or 24h, not '{text}'", param_hint="--keep-old"
        )
    if fault := keep_old_fault(duration_ms):
        raise typer.BadParameter(fault, param_hint="--keep-old")
    return timedelta(milliseconds=duration_ms)


@contextmanager
def _may_be_stored(name: str, generated: str | None, json_output: bool) -> Iterator[None]:
    """Report that the password may be stored if the block ends without the cluster's response.

    A `generated` password is shown, because it may be the only one that works.
    """
    try:
        yield
    except (KeyboardInterrupt, OttlaError) as error:
        is_refused = isinstance(error, ConfigError | UnsupportedApiError) or (
            isinstance(error, ProtocolError) and error.code is not ErrorCode.REQUEST_TIMED_OUT
        )
        if not is_refused:
            note_line(f"warning: the new password of {name} may be stored. Try to log in with it.")
            if generated and json_output:
                print_json({"user": name, "result": "unknown", "password": generated})
            elif generated:
                say_line(f"Password: {generated}")
        raise


def _warn_of_kept_password(admin: Admin, name: str) -> None:
    if remaining := old_password_time(admin.cluster, name):
        note_line(
            f"warning: an earlier password of {name} is kept for another "
            f"{time_text(remaining.total_seconds())}. A new password ends it and its connections "
            "at once, even with --keep-old."
        )


def _note_old_password(outcome: PasswordResult | None, overlap: timedelta | None) -> None:
    """Report what a new password means for the old one. `outcome` is None in a dry run."""
    if outcome is None:
        if not overlap:
            note_line("Programs with the old password would stop; --keep-old 24h gives them time.")
    elif not outcome.ends_connections:
        note_line(
            "warning: this cluster leaves the connections of the old password open. Their "
            "programs fail when they connect again."
        )
    elif outcome.old_works_for:
        time = time_text(outcome.old_works_for.total_seconds())
        note_line(f"The old password works for another {time}, or until the next change.")
    elif overlap:
        note_line("warning: this is the password that the user already had; no other one works.")
    else:
        note_line("The connections of the old password are closed.")


def _parse_mechanism(text: str) -> ScramMechanism:
    for mechanism in ScramMechanism:
        if mechanism.sasl_name == text.upper():
            return mechanism
    choices = " or ".join(mechanism.sasl_name for mechanism in ScramMechanism)
    raise typer.BadParameter(f"expected {choices}, not '{text}'", param_hint="--mechanism")


def _warn_if_not_portable(password: str) -> None:
    if not is_portable(password):
        note_line(
            "warning: Some clients cannot use this password, because of its special characters."
        )


def _new_password(name: str, file: str | None, *, generate: bool) -> str:
    """Return the new password: generated, from a file, or typed twice at the terminal."""
    if generate:
        return secrets.token_urlsafe(GENERATED_BYTES)
    if file is not None:
        return read_secret(file, warn_once)
    if not (sys.stdin is not None and sys.stdin.isatty() and sys.stderr.isatty()):
        raise ConfigError(
            f"{visible(name)} needs a password: add --generate or --new-password-file FILE"
        )
    password = ask_password(f"New password of {visible(name)}: ")
    if ask_password("The same again: ") != password:
        raise ConfigError("the two passwords differ; nothing was changed")
    return password
