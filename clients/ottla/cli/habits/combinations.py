"""Translations in which several options of another tool depend on each other.

table.py translates a command line of kcat, rpk or Kafka's scripts one option at a time. An option
that cannot be translated alone is saved as a *field* of the `CommandLine`. The functions here run
after the whole line has been read, and turn the fields into Ottla's options and arguments. They
change the line in place.
"""

from __future__ import annotations

import re
from typing import Final

from ottla.cli.habits.rules import CommandLine

_FORMAT_PLACEHOLDERS: Final = {
    "print.timestamp": "%T",
    "print.partition": "Partition:%p",
    "print.offset": "Offset:%o",
    "print.headers": "%h",
    "-O": "%o",
    "print.key": "%k",
    "print.value": "%s",
}
"""The --format placeholder for each field that the console consumer and kcat can print, in the
order in which they print them.
"""
_KCAT_FORMAT_DIFFERENCE_PATTERN: Final = re.compile(
    r"\\x(?![0-9][0-9a-fA-F]?(?![0-9a-fA-F]))|\\(?:0?x)?0+(?![0-9a-fA-Fx])|%[tks]\{(?:hex|base64)\}"
)
"""Matches the parts of a format that kcat prints differently: a hex escape that begins with a
letter or has more than two digits, a zero byte, and rpk's encodings.
"""
_ENTITY_OPTIONS: Final = {
    "topics": ("--topic", None),
    "brokers": ("--broker", "--all-brokers"),
    "groups": ("--group", None),
    "client-metrics": ("--client-metrics", None),
    "users": ("--user", "--any-user"),
    "clients": ("--client", "--any-client"),
    "ips": ("--ip", "--any-ip"),
}
"""Ottla's two options for each entity type of kafka-configs.

The first selects one entity by name. The second selects the type's default entity, and is None if
the type has no default.
"""


def consume(line: CommandLine) -> None:
    """Complete a translated `consume` line: its patterns, its --format and its topic."""
    _translate_patterns(line)
    field_values = {"print.value": "true", **dict(line.fields)}
    if line.values("-K"):
        field_values["print.key"] = "true"
    placeholders = [
        token for name, token in _FORMAT_PLACEHOLDERS.items() if field_values.get(name) == "true"
    ]
    if (placeholders != ["%s"] or "line" in field_values) and not line.has("--format", "--json"):
        # The fields "-K" and "key" are the key separator, and "line" is the line separator.
        separator = field_values.get("-K", field_values.get("key", "\\t")).replace("%", "%%")
        end = field_values.get("line", "\\n").replace("%", "%%")
        text = separator.join(placeholders) + end
        if not line.values("-K"):  # Kafka's scripts print the backslashes that --format drops.
            text = re.sub(r"\\([nrtx\\]?)", lambda match: match[0] if match[1] else "\\\\", text)
        line.options.append(("--format", text))
    if line.tool == "kcat" and any(
        option[0] == "--format" and _KCAT_FORMAT_DIFFERENCE_PATTERN.search(option[-1])
        for option in line.options
    ):
        line.caveats.append("Ottla reads zero bytes, \\xNN, {hex} and {base64} unlike kcat.")
    if line.has("--group") and ("--from", "end") in line.options:
        line.options.remove(("--from", "end"))  # A group without offsets starts at the end anyway.
    if not line.arguments and not line.has("--pattern"):
        line.arguments.append("TOPIC")
        line.differences.append("Fill in TOPIC.")


def _translate_patterns(line: CommandLine) -> None:
    """Translate topic patterns into --pattern options.

    In kcat and rpk, a pattern may match any part of a topic's name. In Ottla and Kafka it must
    match the whole name, so ".*" is added at each end that is not anchored.
    """
    for name in [
        argument for argument in line.arguments if line.values("regex") or argument.startswith("^")
    ]:
        line.arguments.remove(name)
        if "|" in name:
            pattern = f".*(?:{name}).*"
        else:
            start = "" if name.startswith(("^", ".*")) else ".*"
            end = "" if name.endswith(("$", ".*")) else ".*"
            pattern = start + name.removeprefix("^").removesuffix("$") + end
        line.options.append(("--pattern", pattern))


def produce(line: CommandLine) -> None:
    """Complete a translated `produce` line: its key separator and its topic."""
    if line.value("parse.key") == "true":
        line.options.append(("--key-separator", line.value("key", "\\t")))
    line.arguments[:0] = line.values("topic")


def complete_kcat_produce(line: CommandLine) -> None:
    """Complete a line of `kcat -P`.

    kcat hashes keys with CRC-32, so the translation selects that partitioner. kcat sends each file
    as one record. With -l, it sends each line as one record.
    """
    if line.has("--key", "--key-separator") and not line.has("--partition", "--partitioner"):
        line.options.append(("--partitioner", "consistent_random"))
    line.options += [("--file", name) for name in line.arguments]
    if line.arguments and not line.values("lines"):
        line.options.append(("--whole",))
    line.arguments.clear()


def list_if_no_topic(line: CommandLine) -> None:
    """Change the command to `topic list` if no topic was typed.

    The other tools describe all topics in that case.
    """
    if not line.arguments:
        line.command = ["topic", "list"]


def status_if_no_topic(line: CommandLine) -> None:
    if not line.arguments:
        line.command = ["status"]


def put_group_first(line: CommandLine) -> None:
    """Order the arguments as `group delete-offsets` expects them: the group, then the topics."""
    line.arguments = [*line.values("group"), *line.arguments, *line.values("topic")]


def warn_of_topic_patterns(line: CommandLine) -> None:
    """Add a caveat if kafka-topics could read a topic name as a regular expression."""
    if not all(re.fullmatch(r"[\w-]+", name) for name in line.arguments):
        line.caveats.append("kafka-topics reads --topic as a pattern, and Ottla as one name.")


def move_topics_to_options(line: CommandLine) -> None:
    """Turn the arguments into --topic options, and the fields into changes of settings."""
    line.options += [("--topic", name) for name in [*line.arguments, *line.values("topic")]]
    line.arguments = line.values("set") or line.values("delete")
    line.arguments += [change.replace("=", "+=", 1) for change in line.values("append")]
    line.arguments += [change.replace("=", "-=", 1) for change in line.values("subtract")]
    if line.values("set") and line.values("delete"):
        line.differences.append("To remove settings too, run 'ottla config unset' afterwards.")


def join_name_and_value(line: CommandLine) -> None:
    """Join rpk's two arguments `NAME VALUE` into Ottla's single argument `NAME=VALUE`."""
    if len(line.arguments) == 2 and "=" not in line.arguments[0]:
        line.arguments = ["=".join(line.arguments)]


def entities(line: CommandLine) -> None:
    """Translate the --entity-type, --entity-name and --entity-default options of kafka-configs.

    kafka-configs pairs the first type with the first name or default, the second with the second,
    and so on.
    """
    if line.tool and any(re.match(r"[^=]*[+-]=", change) for change in line.arguments):
        line.caveats.append("kafka-configs has no += or -=; in Ottla they change a list's items.")
    names = [None if key == "default" else name for key, name in line.fields if key != "type"]
    for number, kind in enumerate(line.values("type")):
        option, default_option = _ENTITY_OPTIONS.get(kind, (None, None))
        name = names[number] if number < len(names) else ""
        if option is not None and name:
            line.options.append((option, name))
        elif default_option is not None and name is None:
            line.options.append((default_option,))
        elif line.command != ["quota", "describe"]:
            line.differences.append(f"Name one of the {kind}; the command's --help shows how.")
