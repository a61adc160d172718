"""Translates a command line of another tool, such as kcat or rpk, into an Ottla command line.

table.py contains the rules, and rules.py explains their notation. A line that Ottla's own parser
accepts is never translated, because the rules for Ottla's commands match only options and values
that the command would reject.

A line's *differences* are sentences about what could not be translated. A translation with
differences is only suggested, and does not run.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, Final

from ottla.cli.habits import equivalence, table
from ottla.cli.habits.rules import (
    AmbiguousOption,
    CommandLine,
    Each,
    Field,
    ForeignCommand,
    Result,
    Rules,
    Unsupported,
)

RootGroupLoader = Callable[[str], Any]
"""Takes a command's name, and returns the top-level `ottla` group with at least that command
loaded.
"""

_HELP_OPTIONS: Final = ("-h", "--help")
_DRY_RUN_AND_EXECUTE_OPTIONS: Final = ("--dry-run", "--execute")
_FREE_TEXT_METAVARS: Final = ("TEXT", "KEY", "FORMAT")
"""Metavars of the options whose values are the user's data, and may therefore look like an option.
"""


def translate(arguments: Sequence[str], load_root: RootGroupLoader) -> CommandLine | None:
    """Translate a command line. Returns None if it has no known command.

    Ottla's parser then reports the error.
    """
    root = load_root(arguments[0] if arguments else "")
    words = list(arguments)
    if words and not words[0].startswith("-") and root.get_command(None, words[0]) is None:
        words = _replace_first_words(words, table.TOOL_NAME_PATTERN, "")
    names_tool = len(words) < len(arguments)
    global_options, connection_options, words = _split_leading_options(words, root)
    tool = "".join(map(equivalence.parse_tool_name, arguments[:1] if names_tool else words[:1]))
    if _ottla_command(words, load_root) is None:
        for pattern, replacement in table.COMMAND_SYNONYMS.items():
            words = _replace_first_words(words, pattern, replacement)
            if len(words) > 3 and re.fullmatch(table.OPTIONS_BEFORE_SUBCOMMAND, words[1]):
                connection_options, words = connection_options + words[1:3], [words[0], *words[3:]]
    for foreign_command, rest in _matching_commands(words, load_root, names_tool=names_tool):
        parser = _LineParser(foreign_command, _find_command(foreign_command.command, load_root))
        line = parser.read([*connection_options, *rest])
        if all(
            any(re.fullmatch(required_pattern, option) for option in parser.seen_options)
            for required_pattern in foreign_command.required_options.split()
        ):
            line.global_options, line.tool = global_options, tool
            line.is_translated |= [*global_options, *line.command, *rest] != list(arguments)
            if line.is_translated:
                parser.complete()
            else:
                line.ambiguous_options += _repeated_option_warnings(
                    line.options, parser.ottla_options
                )
            line.ambiguous_options += _repeated_option_warnings(
                _global_option_values(global_options, root), _options_of(root)
            )
            return line
    # The line looks like another tool's, but no command matches. Offer the help.
    if [*global_options, *connection_options, *words] != list(arguments):
        known_command = (
            words[:1] if words and load_root(words[0]).get_command(None, words[0]) else []
        )
        line = CommandLine(known_command, options=[("--help",)], is_translated=True)
        if connection_options or set(words[len(known_command) :]).difference(_HELP_OPTIONS):
            line.differences.append("Ottla has no command that corresponds to this one.")
        return line
    return None


def _count_matching_first_words(words: list[str], pattern: str) -> int | None:
    """Return how many of the first words match `pattern`, or None if it does not match."""
    match = re.match(rf"(?:{pattern})(?: |$|(?<![^ ])(?=-))", " ".join(words))
    return None if match is None else len(match[0].split())


def _replace_first_words(words: list[str], pattern: str, replacement: str) -> list[str]:
    if not (count := _count_matching_first_words(words, pattern)):
        return words
    start = re.sub(rf"^(?:{pattern})(?: .*)?$", replacement, " ".join(words), flags=re.DOTALL)
    return [*start.split(), *words[count:]]


def _split_leading_options(words: list[str], root: Any) -> tuple[list[str], list[str], list[str]]:
    """Split off the options before the command.

    Returns Ottla's own options, other tools' connection options, and the remaining words.
    """
    root_options = _options_of(root)
    global_options: list[str] = []
    connection_options: list[str] = []
    while words:
        name, has_value, _ = words[0].partition("=")
        if name in root_options:
            count, target = 1 if has_value or root_options[name].is_flag else 2, global_options
        elif re.fullmatch(table.OPTIONS_BEFORE_COMMAND, name):
            count, target = 1 if has_value else 2, connection_options
        else:
            break
        target += words[:count]
        words = words[count:]
    return global_options, connection_options, words


def _ottla_command(words: list[str], load_root: RootGroupLoader) -> str | None:
    """Return the Ottla command that the first words spell, such as "topic list", or None.

    A group without a subcommand, such as "topic", also returns None.
    """
    command = load_root(words[0]) if words and not words[0].startswith("-") else None
    for count, word in enumerate(words, start=1):
        command = command and command.get_command(None, word)
        if command is None or command.context_settings.get("ignore_unknown_options"):
            return None
        if not hasattr(command, "get_command"):
            return " ".join(words[:count])
    return None


def _matching_commands(
    words: list[str], load_root: RootGroupLoader, *, names_tool: bool
) -> Iterator[tuple[ForeignCommand, list[str]]]:
    """Yield the table's commands that begin like `words`, each with the remaining words.

    Ottla's own command has precedence, unless the line began with the name of another tool.
    """
    ottla_command = _ottla_command(words, load_root)
    if (ottla_command is None or names_tool) and set(words).difference(_HELP_OPTIONS):
        for foreign_command in table.FOREIGN_COMMANDS:
            if (count := _count_matching_first_words(words, foreign_command.typed)) is not None:
                yield foreign_command, words[count:]
    if ottla_command is not None:
        yield ForeignCommand(ottla_command, ottla_command), words[len(ottla_command.split()) :]


def _find_command(path: str, load_root: RootGroupLoader) -> Any:
    command = load_root(path.partition(" ")[0])
    for word in path.split():
        command = command.get_command(None, word)
    return command


def _options_of(command: Any) -> dict[str, Any]:
    return {
        name: parameter
        for parameter in command.params
        if parameter.param_type_name == "option"
        for name in (*parameter.opts, *parameter.secondary_opts)
    }


def _global_option_values(global_options: list[str], root: Any) -> Iterator[tuple[str, ...]]:
    root_options, words = _options_of(root), iter(global_options)
    for word in words:
        name, has_value, value = word.partition("=")
        if not root_options[name].is_flag:
            yield name, value if has_value else next(words, "")


def _repeated_option_warnings(
    options: Iterable[tuple[str, ...]], known_options: dict[str, Any]
) -> Iterator[AmbiguousOption]:
    """Yield a warning for each ignored value of a repeated option that takes one value.

    The parser keeps only the last value. Scripts rely on that to override an option, so repeating
    an option is not an error. The values are not combined either, because the command would then
    apply to more topics or partitions than the script intends.
    """
    values: dict[str, list[str]] = {}
    for name, *value in options:
        if value and not known_options[name].multiple:
            values.setdefault(name, []).extend(value)
    for name, (*earlier, last) in values.items():
        for ignored in dict.fromkeys(earlier):
            if ignored != last:
                yield AmbiguousOption(
                    f"{name} {ignored!r} is ignored: the option takes one value, and the last is "
                    f"{last!r}"
                )


class _LineParser:
    """Reads the words after a command as the other tool would."""

    def __init__(self, foreign_command: ForeignCommand, command: Any) -> None:
        self._foreign_command = foreign_command
        self._command = command
        self.ottla_options = _options_of(command)
        self._line = CommandLine(foreign_command.command.split())
        self._words: list[str] = []
        self.seen_options: list[str] = []
        """Each option as NAME, and also as NAME=VALUE if it has a value."""

    def read(self, words: list[str]) -> CommandLine:
        self._words = words
        while words:
            word = words.pop(0)
            if word == "--":
                self._line.arguments += words
                self._line.typed += [(equivalence.ARGUMENT, word) for word in words]
                break
            if word.startswith("--"):
                name, has_value, value = word.partition("=")
                self._read_option(name, value if has_value else None)
            elif word.startswith("-") and word != "-":
                if not self._read_option(word[:2], word[2:] or None) and word[2:]:
                    # The rest of the word is more flags, as in -qe.
                    words.insert(0, f"-{word[2:]}")
            else:
                self._line.arguments.append(word)
                self._line.typed.append((equivalence.ARGUMENT, word))
        if foreign_pattern := table.FOREIGN_ARGUMENT_PATTERNS.get(self._foreign_command.command):
            self._line.is_translated |= any(
                re.match(foreign_pattern, argument) for argument in self._line.arguments
            )
        return self._line

    def complete(self) -> None:
        """Finish the translation after all words have been read.

        This adds the other tool's defaults, and translates the options that depend on each other.
        Anything that Ottla's command would reject is added to the line's `differences`.
        """
        line, foreign_command = self._line, self._foreign_command
        if line.has(*_HELP_OPTIONS):
            line.arguments, line.options, line.differences = [], [("--help",)], []
            return
        for option, overriding_options in foreign_command.defaults.items():
            if not line.has(option.split()[0], *overriding_options.split()):
                self._add_options_from_template(option, [])
        for combine in (
            foreign_command.combine,
            table.OPTION_COMBINERS_BY_COMMAND.get(foreign_command.command),
        ):
            if combine is not None:
                combine(line)
        line.options = list(dict.fromkeys(line.options))
        names = [option[0] for option in line.options]
        for name in dict.fromkeys(names):
            if (
                names.count(name) > 1
                and name in self.ottla_options
                and not self.ottla_options[name].multiple
            ):
                line.differences.append(f"Only one {name} applies.")
        if line.command == foreign_command.command.split() and not line.has(*_HELP_OPTIONS):
            self._check_arguments()
        if line.differences and "--dry-run" in self.ottla_options:
            self._force_dry_run()
        elif line.differences and line.command == ["down"] and line.has("--delete"):
            # An option that could not be translated may have limited the deletion, so the suggested
            # command must not delete.
            line.options.remove(("--delete",))
        if foreign_command.difference:
            line.differences.append(foreign_command.difference)

    def _force_dry_run(self) -> None:
        """Add --dry-run to the suggested commands.

        An option that could not be translated may have limited their effect. Without that option,
        they could change more than the user intended.
        """
        for line in (self._line, *self._line.further_commands):
            other_options = [
                option for option in line.options if option[0] not in _DRY_RUN_AND_EXECUTE_OPTIONS
            ]
            line.options = [*other_options, ("--dry-run",)]
        self._line.caveats.append(
            "--dry-run only shows the change; --execute in its place makes it."
        )

    def _check_arguments(self) -> None:
        """Add a placeholder for each missing positional argument, and drop surplus arguments."""
        line = self._line
        positionals = [
            parameter
            for parameter in self._command.params
            if parameter.param_type_name == "argument"
        ]
        for missing in positionals[len(line.arguments) :]:
            if missing.required:
                name = (missing.metavar or missing.name.upper()).rstrip(".…")
                line.arguments.append(name)
                line.differences.append(f"Fill in {name}.")
        if len(line.arguments) > len(positionals) and all(
            parameter.nargs == 1 for parameter in positionals
        ):
            del line.arguments[len(positionals) :]
            line.differences.append("The command takes fewer arguments than you typed.")

    def _read_option(self, name: str, attached: str | None) -> bool:
        """Read one option, and return whether it consumed `attached`.

        `attached` is the text that follows the option's name in the same word, as in -n5 or
        --num=5.
        """
        self.seen_options.append(name)
        following = attached if attached is not None else next(iter(self._words), None)
        self._line.typed.append((name, following or ""))
        rule = _find_rule(
            name,
            following,
            self._foreign_command.rules,
            table.RULES_BY_COMMAND.get(self._foreign_command.command, {}),
        )
        if rule is None and name not in self.ottla_options and name not in _HELP_OPTIONS:
            rule = _find_rule(name, following, table.COMMON_RULES)
            result = rule[0] if rule else None
            if isinstance(result, str) and result and result.split()[0] not in self.ottla_options:
                rule = None
        if rule is None:
            return self._copy_option(name, attached, following)
        result, values = rule
        if isinstance(result, AmbiguousOption):
            warning = result.warning.format(*values, name=name)
            self._line.ambiguous_options.append(
                AmbiguousOption(warning, result.question.format(*values))
            )
            return self._copy_option(name, attached, following)
        if values:
            self.seen_options.append(f"{name}={values[0]}")
            if attached is None:
                del self._words[0]
        self._line.is_translated = True
        self._apply_rule(name, result, values)
        return bool(values)

    def _copy_option(self, name: str, attached: str | None, following: str | None) -> bool:
        """Copy an option untranslated, or record a difference if Ottla's command lacks it.

        `following` is the option's possible value: `attached`, or else the next word. Returns
        whether `attached` was consumed.
        """
        line, parameter = self._line, self.ottla_options.get(name)
        if parameter is None and name not in _HELP_OPTIONS:
            line.differences.append(f"Ottla has no equivalent of {name}.")
            if attached is None and following and not following.startswith("-"):
                # The next word is probably the option's value, which may be a secret.
                del self._words[0]
            return True
        if parameter is None or parameter.is_flag:
            line.options.append(
                (name if parameter is None or name[1] == "-" else parameter.opts[0],)
            )
            if attached is not None and name[1] == "-":
                line.differences.append(f"{name} has no value in Ottla.")
            return False
        if following is None:
            line.differences.append(f"{name} needs a value.")
            return True
        if attached is None:
            del self._words[0]
            is_option = following.partition("=")[0] in (*self.ottla_options, *_HELP_OPTIONS)
            if is_option and parameter.metavar not in _FREE_TEXT_METAVARS:
                line.error = (
                    f"{name} needs a value, but the option {following.partition('=')[0]} follows "
                    f"it; if that is the value, write {parameter.opts[0]}={following}"
                )
        self.seen_options.append(f"{name}={following}")
        line.options.append((parameter.opts[0], following))
        return True

    def _apply_rule(self, name: str, result: Result, values: list[str]) -> None:
        if isinstance(result, Unsupported):
            # The message quotes only the name of a setting, because its value may be a password.
            is_setting = name == "-X" or name.endswith("property")
            setting = re.match(r"[\w.]+(?==)", values[0]) if is_setting else None
            typed = f"{name} {setting[0]}" if setting else name
            self._line.differences.append(f"{typed}: {result.advice}.")
        elif isinstance(result, Field):
            self._line.fields.append((result.name, values[-1] if values else "true"))
        elif isinstance(result, Each):
            for item in re.split(r",(?![^\[]*\])", values[0]):  # Kafka's a=[x,y] is one item
                self._add_options_from_template(
                    result.template, [re.sub(r"=\[(.*)\]$", r"=\1", item.strip())]
                )
        elif isinstance(result, str):
            self._add_options_from_template(result, values)

    def _add_options_from_template(self, template: str, values: list[str]) -> None:
        """Add the options and arguments of a template. `values` fill in {0}, {1} and so on."""
        options: list[tuple[str, ...]] = []
        for word in template.split():
            if word.startswith("--"):
                options.append((word,))
            elif options:
                options[-1] += (word.format(*values),)
            else:
                self._line.arguments.append(word.format(*values))
        self._line.options += options


def _find_rule(name: str, following: str | None, *tables: Rules) -> tuple[Result, list[str]] | None:
    """Return the result of the first rule that matches an option, or None.

    The result comes with a list of the option's value and the groups of the rule's pattern. The
    list is empty if the rule is for a flag.
    """
    for rules in tables:
        for key, result in rules.items():
            names, _, pattern = key.partition(" ")
            if name not in names.split("|"):
                continue
            if not pattern or (pattern == "!" and (following or "-").startswith("-")):
                return result, []
            if following is not None and (match := re.fullmatch(pattern, following, re.DOTALL)):
                return result, [match[0], *match.groups("")]
    return None
