"""Prints the `--help` text of all commands, in place of Typer's own.

Typer's help exposes Python types and ranges, and its layout changes between Typer's releases.
"""

from __future__ import annotations

import inspect
from collections import defaultdict
from enum import Enum
from typing import Any, get_args, get_type_hints
lazy import shutil
lazy import textwrap

import typer
from typer.core import TyperCommand, TyperGroup

from ottla.cli.terminal.output import say

_WIDTH_MAX = 100
_NAMES_WIDTH_MAX = 30
"""The widest name that has its help text on the same line."""


class Command(TyperCommand):
    def collect_usage_pieces(self, ctx: Any) -> list[str]:
        arguments = [
            parameter for parameter in self.params if parameter.param_type_name == "argument"
        ]
        return ["[OPTIONS]", *(_argument_usage(self, argument) for argument in arguments)]

    def format_help(self, ctx: Any, formatter: Any) -> None:
        _print_help(self, ctx)


class Group(TyperGroup):
    def format_help(self, ctx: Any, formatter: Any) -> None:
        _print_help(self, ctx)


def with_plain_help(app: typer.Typer) -> typer.Typer:
    """Make `app` and its commands print this module's help, unless they have their own class."""
    if not isinstance(app.info.cls, type):
        app.info.cls = Group
    for command in app.registered_commands:
        if command.cls in (None, TyperCommand):
            command.cls = Command
    for group in app.registered_groups:
        if group.typer_instance is not None:
            with_plain_help(group.typer_instance)
    return app


def metavar_of(command: Any, parameter: Any) -> str:
    """Return the placeholder for the value of an argument or an option."""
    kinds = [get_type_hints(inspect.unwrap(command.callback)).get(parameter.name)]
    # The list grows during the loop, to include the types inside unions and lists.
    for kind in kinds:
        kinds += get_args(kind)
        if isinstance(kind, type) and issubclass(kind, Enum):
            return "|".join(str(choice.value) for choice in kind)
    if parameter.metavar:
        return str(parameter.metavar)
    is_number = int in kinds and parameter.param_type_name == "option"
    return "N" if is_number else str(parameter.name.upper())


def help_text(parameter: Any) -> str:
    """Return the help of an argument or an option, with its default."""
    text, default = parameter.help or "", parameter.default
    if parameter.param_type_name == "argument":
        return text
    if parameter.required:
        return f"{text} Required."
    if default not in (None, False, True, "", ()) and not callable(default):
        return f"{text} Default: `{getattr(default, 'value', default)}`."
    return text


def _argument_usage(command: Any, parameter: Any) -> str:
    name = metavar_of(command, parameter)
    if parameter.nargs != 1 and "…" not in name and "..." not in name:
        name += "…"
    return name if parameter.required or name.startswith("[") else f"[{name}]"


def _print_help(command: Any, context: Any) -> None:
    width = min(max(shutil.get_terminal_size().columns, 60), _WIDTH_MAX)
    lines = [" ".join(["Usage:", context.command_path, *command.collect_usage_pieces(context)])]
    for paragraph in inspect.cleandoc(command.help or "").replace("\f", "").split("\n\n"):
        if paragraph.startswith(" "):  # An indented paragraph is an example, and is not rewrapped.
            lines.append(paragraph)
        else:
            lines += ["", textwrap.fill(" ".join(paragraph.split()), width, break_on_hyphens=False)]
    sections = _help_sections(command, context)
    lengths = [len(name) for rows in sections.values() for name, _ in rows]
    indent = " " * (
        max((length for length in lengths if length <= _NAMES_WIDTH_MAX), default=0) + 4
    )
    for title, rows in sections.items():
        lines += ["", f"{title}:"]
        for name, text in rows:
            wrapped = textwrap.wrap(text, width - len(indent), break_on_hyphens=False)
            if wrapped and len(name) <= _NAMES_WIDTH_MAX:
                name = name.ljust(len(indent) - 2) + wrapped.pop(0)
            lines += [f"  {name}", *(indent + line for line in wrapped)]
    say("\n".join(lines))


def _help_sections(command: Any, context: Any) -> dict[str, list[tuple[str, str]]]:
    """Return the rows of each help section.

    Each row is a name and its help text. The sections of subcommands come first, one for each
    `rich_help_panel`. Commands from plugins have no panel, and are listed under "Further commands".
    """
    sections: dict[str, list[tuple[str, str]]] = defaultdict(list)
    for name in command.list_commands(context) if isinstance(command, TyperGroup) else []:
        subcommand = command.get_command(context, name)
        if not subcommand.hidden:
            title = _panel_title(
                subcommand, "Further commands" if context.parent is None else "Commands"
            )
            summary = (subcommand.help or "").strip().partition("\n\n")[0]
            sections[title].append((name, " ".join(summary.split())))
    visible_parameters = [
        parameter
        for parameter in command.get_params(context)
        if not getattr(parameter, "hidden", False)
    ]
    for parameter in visible_parameters:
        if parameter.param_type_name == "argument":
            sections["Arguments"].append(
                (_argument_usage(command, parameter), help_text(parameter))
            )
    for parameter in sorted(
        visible_parameters, key=lambda parameter: _panel_title(parameter, "") != ""
    ):
        if parameter.param_type_name == "option":
            names = ", ".join([*parameter.opts, *parameter.secondary_opts])
            value = "" if parameter.is_flag else f" {metavar_of(command, parameter)}"
            sections[_panel_title(parameter, "Options")].append(
                (names + value, help_text(parameter).replace("`", ""))
            )
    return sections


def _panel_title(item: Any, default: str) -> str:
    panel = getattr(item, "rich_help_panel", None)
    return panel if isinstance(panel, str) else default
