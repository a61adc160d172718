"""The types of the table (table.py) that translates other tools' command lines into Ottla's.

A *rule* maps an option of another tool, such as kcat or rpk, to a result.

The key of a rule is the option's names, and a pattern if the option has a value:

    "-J"                  a flag
    "-c|--num .*"         an option with any value
    "-o s@([0-9]+)"       an option, only if its whole value matches
    "-d !"                a flag, only if no value follows it

A rule's result is usually a template. In "--from {1}", {0} is the value and {1} the first group of
the pattern. In a template, the words before the first option become positional arguments. An empty
template drops the option.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import TypeAlias


@dataclass(frozen=True, slots=True)
class Unsupported:
    """Marks an option that Ottla does not have. `advice` says what to do instead."""

    advice: str


@dataclass(frozen=True, slots=True)
class AmbiguousOption:
    """Marks an Ottla option whose value suggests that the user meant another tool's option.

    The option keeps Ottla's meaning, and the user gets a warning.
    """

    warning: str
    question: str = ""
    """A question that the user must confirm on a terminal before the command runs, or ""."""


@dataclass(frozen=True, slots=True)
class Each:
    """Marks an option whose value is a comma-separated list. `template` applies to each item."""

    template: str


@dataclass(frozen=True, slots=True)
class Field:
    """Marks an option whose meaning depends on other options.

    Its value is saved in `CommandLine.fields` under `name`. A function translates the saved values
    after the whole line has been read.
    """

    name: str


Result: TypeAlias = str | Unsupported | AmbiguousOption | Each | Field
Rules: TypeAlias = Mapping[str, Result]


@dataclass(slots=True)
class CommandLine:
    """A parsed command line, translated into Ottla's command, arguments and options."""

    command: list[str]
    global_options: list[str] = field(default_factory=list)
    """The options of `ottla` itself, which precede the command."""
    arguments: list[str] = field(default_factory=list)
    options: list[tuple[str, ...]] = field(default_factory=list)
    """The options. Each is a name, or a name and a value."""
    fields: list[tuple[str, str]] = field(default_factory=list)
    """Names and values that are translated only after the whole line has been read."""
    differences: list[str] = field(default_factory=list)
    """Sentences about what could not be translated.

    If there are any, a translation does not run.
    """
    caveats: list[str] = field(default_factory=list)
    """Sentences about how Ottla's command differs, although every option is translated."""
    further_commands: list[CommandLine] = field(default_factory=list)
    """Further commands, if a single command cannot do all that was typed."""
    tool: str = ""
    """The tool that the user has named, if any: kcat or one of Kafka's scripts."""
    typed: list[tuple[str, str]] = field(default_factory=list)
    """The options as the user typed them, each with the word after it."""
    ambiguous_options: list[AmbiguousOption] = field(default_factory=list)
    """Warnings about options that the user may have meant differently."""
    is_translated: bool = False
    """Whether anything had to be translated. It is False for an ordinary Ottla command line."""
    error: str | None = None
    """An error that keeps the line from running, even if the line needed no translation."""

    @property
    def words(self) -> list[str]:
        """The translated line as arguments for `ottla`."""
        options = [word for option in self.options for word in option]
        if any(argument.startswith("-") for argument in self.arguments):
            return [*self.global_options, *self.command, *options, "--", *self.arguments]
        return [*self.global_options, *self.command, *self.arguments, *options]

    def has(self, *names: str) -> bool:
        """Return whether the line has at least one of these Ottla options."""
        return any(option[0] in names for option in self.options)

    def values(self, name: str) -> list[str]:
        """Return all values that are saved in `fields` under `name`."""
        return [value for key, value in self.fields if key == name]

    def value(self, name: str, default: str = "") -> str:
        """Return the last value that is saved in `fields` under `name`, or `default`."""
        return [default, *self.values(name)][-1]


@dataclass(frozen=True, slots=True)
class ForeignCommand:
    """A command of another tool, and how to translate it into an Ottla command."""

    typed: str
    """A pattern for the first words of the other tool's command."""
    command: str
    """Ottla's command."""
    required_options: str = ""
    """Patterns for the options that a line must have to match, as NAME or NAME=VALUE."""
    rules: Rules = field(default_factory=dict)
    """Rules that take precedence over the options of Ottla's command."""
    defaults: Mapping[str, str] = field(default_factory=dict)
    """Ottla options that are added to imitate the other tool's defaults.

    Each key is such an option. It is not added if the line already has it, or has one of the
    space-separated options in the key's value.
    """
    combine: Callable[[CommandLine], None] | None = None
    """A function that completes the line from its fields."""
    difference: str = ""
    """A sentence on how Ottla's command differs. If it is set, the command is printed, not run."""
