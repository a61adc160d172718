"""Generates docs/reference/command-line.md from the --help of each command."""

from __future__ import annotations

import inspect
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping
from typing import Any

import typer

from docs.generator.tables import NOTICE, table
from ottla.cli.main import build_app
from ottla.cli.options.connection_options import PANEL as CONNECTION
from ottla.cli.terminal.help import help_text, metavar_of

COMMON_OPTIONS = {"--help", "--bootstrap", "--cluster", "--json"}
"""Options that the introduction explains once."""

SHARED = (
    *("BROKER", "GROUP", "NAME", "TOPIC", "USER"),
    *("--data", "--detach", "--dry-run", "--execute", "--names", "--out", "--registry"),
    *("--throttle", "--topic", "--yes"),
)
"""Parameters whose most frequent meaning is in the table of shared parameters."""
SHARED_LINK = "[Shared parameters](#shared-parameters)"
LINKED_WORDS_MIN = 12
"""A shorter explanation is repeated, because a link to another command would save nothing."""

GUIDES = {
    "ottla acl": "deploy/access-control.md",
    "ottla apply": "operate/topics-as-code.md",
    "ottla audit": "operate/audit-log.md",
    "ottla backup": "operate/backup.md",
    "ottla broker": "operate/moving.md",
    "ottla certs": "deploy/certificates.md",
    "ottla config": "operate/topics-and-groups.md",
    "ottla consume": "start/records.md",
    "ottla deploy": "deploy/machines.md",
    "ottla dlt": "develop/dead-letters.md",
    "ottla export": "operate/topics-as-code.md",
    "ottla group": "operate/topics-and-groups.md",
    "ottla healing": "operate/healing.md",
    "ottla mirror": "deploy/mirroring.md",
    "ottla produce": "start/records.md",
    "ottla quota": "operate/topics-and-groups.md",
    "ottla reassign": "operate/moving.md",
    "ottla recover": "operate/recovery.md",
    "ottla restore": "operate/backup.md",
    "ottla schema": "start/records.md",
    "ottla scrub": "operate/damage.md",
    "ottla test-cluster": "develop/testing.md",
    "ottla top": "operate/operating.md",
    "ottla topic": "operate/topics-and-groups.md",
    "ottla upgrade": "operate/upgrading.md",
    "ottla user": "deploy/authentication.md",
}
"""The page that shows a command or a group of commands in use. It replaces the help's examples."""

type Row = tuple[str, str]
"""The spelling and the meaning of an argument or option."""

INTRODUCTION = """# Command line

`ottla` manages a cluster, its topics and its groups. `ottla up` starts a cluster on
this machine. `ottla-server` runs one node ([operating](../operate/operating.md)).

- **Which cluster.** The commands connect to the brokers in `--bootstrap` or
  `OTTLA_BOOTSTRAP`. Without these, they use the cluster that `ottla up` runs in this
  folder's `.ottla/` or in `OTTLA_DATA`, or else the cluster of `127.0.0.1:9092`, through any of
  the ports 9092 to 9094. `--cluster staging` chooses
  a cluster that [a file describes](../develop/clients.md#connect-to-a-cluster).
- **Which user.** The [connection options](#connection-options) name your user, password
  file and certificates. You can write them before or after the command.
- **Output.** Every command that prints data also prints JSON with `--json`. Lists print only
  names with `--names`.
- **Other tools.** Commands of kcat, rpk, Docker and Kafka's scripts
  [work, or print their equivalent](../start/other-tools.md).
- **Exit codes.** 0: done, 1: failed, 2: wrong usage. Some commands describe a code 3 of their own.
  An error is one sentence on standard error. `OTTLA_DEBUG=1` adds the traceback.
- **Changes.** Most commands make their change at once, even if it cannot be undone. Some, such as
  `topic delete`, ask first on a terminal. **A script is never asked.** `--dry-run`, where a command
  has it, only shows the change.
- **Previews.** These commands change nothing without `--execute`: `apply`, `group delete`,
  `group delete-offsets`, `group reset-offsets`, `txn abort`, `reassign give-up`, `certs revoke`,
  `backup prune --now`, `backup repair`, `backup retire`, `backup take-over`, `recover controller`
  and `recover brokers`.
- **Units.** Sizes and durations can have units: `50MB`, `7d`.
- **More examples** are in each command's `--help`, and on the page to which a group below links.
- `ottla --install-completion` adds completion to your shell.
"""


def command_line() -> str:
    root: Any = typer.main.get_command(build_app())
    commands = dict(_commands(root, typer.Context(root, info_name="ottla")))
    connection = [
        _parameter_row(root, parameter)
        for parameter in root.params
        if _help_panel(parameter) == CONNECTION
    ]
    shared = _shared_rows(commands)
    explained_in = dict.fromkeys(shared, SHARED_LINK)
    return "\n".join(
        [
            NOTICE + INTRODUCTION,
            _index(commands),
            "## Connection options\n",
            table(("option", "meaning"), connection),
            "## Shared parameters\n",
            table(("parameter", "meaning"), shared),
            *(_command_section(name, command, explained_in) for name, command in commands.items()),
        ]
    )


def help_examples() -> list[str]:
    """Return the lines of the examples in the help of all commands."""
    root: Any = typer.main.get_command(build_app())
    commands = _commands(root, typer.Context(root, info_name="ottla"))
    return [line for _, command in commands for line in _split_help(command)[2].splitlines()]


def _index(commands: Mapping[str, Any]) -> str:
    links = defaultdict(list)
    for name in commands:
        group, _, last_word = name.rpartition(" ")
        links[group].append(_link(last_word, name))
    rows = ((_group_cell(group), ", ".join(names)) for group, names in links.items())
    return table(("group", "commands"), rows)


def _group_cell(group: str) -> str:
    return f"[`{group}`](../{GUIDES[group]})" if group in GUIDES else f"`{group}`"


def _link(text: str, command_name: str) -> str:
    return f"[`{text}`](#{command_name.replace(' ', '-')})"


def _shared_rows(commands: Mapping[str, Any]) -> list[Row]:
    counts = Counter(row for command in commands.values() for row in _rows(command))
    return [
        next(row for row, _ in counts.most_common() if _first_name(row) == f"`{option}`")
        for option in SHARED
    ]


def _commands(group: Any, context: Any) -> Iterator[tuple[str, Any]]:
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        inner = typer.Context(command, info_name=name, parent=context)
        if hasattr(command, "list_commands"):
            yield from _commands(command, inner)
        elif not command.hidden:
            yield inner.command_path, command


def _split_help(command: Any) -> tuple[str, str, str]:
    """Split a command's help into its first paragraph, its other paragraphs and its examples."""
    text, _, examples = inspect.cleandoc(command.help or "").partition("\nExample")
    first, _, rest = text.replace("\f", "").strip().partition("\n\n")
    lines = [line.strip() for line in examples.partition("\n")[2].splitlines()]
    return " ".join(first.split()), rest.strip(), "\n".join(line for line in lines if line)


def _command_section(name: str, command: Any, explained_in: dict[Row, str]) -> str:
    """Return a command's section, which links to the parameters that the page has explained.

    `explained_in` has the link for each such parameter. The command's new ones are added to it.
    """
    first, rest, examples = _split_help(command)
    example = examples.partition("\n")[0]
    parts = [f"## {name}\n", f"{first}\n"]
    if rest:
        parts.append(f"{rest}\n")
    if name in GUIDES:
        parts.append(f"[Examples](../{GUIDES[name]})\n")
    elif example not in ("", name) and name.rpartition(" ")[0] not in GUIDES:
        parts.append(f"```\n{example}\n```\n")
    rows = _rows(command)
    repeated = _repeated_rows(rows, explained_in)
    own = [row for row in rows if row not in repeated.get(explained_in.get(row, ""), ())]
    for row in own:
        explained_in.setdefault(row, f"As in {_link(name.removeprefix('ottla '), name)}")
    if own:
        parts.append(table(("parameter", "meaning"), own))
    if repeated:
        names = {link: ", ".join(map(_first_name, options)) for link, options in repeated.items()}
        parts.append("".join(f"{link}: {text}.\n" for link, text in names.items()))
    return "\n".join(parts)


def _repeated_rows(rows: list[Row], explained_in: Mapping[Row, str]) -> dict[str, list[Row]]:
    """Return the rows that a link replaces, by that link.

    The order of a command's arguments must stay visible, so one link replaces all or none of them.
    """
    arguments = [row for row in rows if not row[0].startswith("`-")]
    are_apart = len({explained_in.get(row) for row in arguments}) > 1
    repeated = defaultdict(list)
    for row in rows:
        if row in explained_in and not (are_apart and row in arguments):
            repeated[explained_in[row]].append(row)
    return {
        link: options
        for link, options in repeated.items()
        if link == SHARED_LINK
        or sum(len(" ".join(row).split()) for row in options) >= LINKED_WORDS_MIN
    }


def _first_name(row: Row) -> str:
    return row[0].split()[0].removesuffix(",")


def _rows(command: Any) -> list[Row]:
    return [
        _parameter_row(command, parameter)
        for parameter in command.params
        if not COMMON_OPTIONS & set(parameter.opts) and _help_panel(parameter) != CONNECTION
    ]


def _help_panel(parameter: Any) -> str | None:
    return getattr(parameter, "rich_help_panel", None)


def _parameter_row(command: Any, parameter: Any) -> Row:
    value = metavar_of(command, parameter)
    if parameter.param_type_name == "argument":
        return f"`{value}`", help_text(parameter)
    names = ", ".join(f"`{name}`" for name in [*parameter.opts, *parameter.secondary_opts])
    return names if parameter.is_flag else f"{names} `{value}`", help_text(parameter)
