"""Translations in which several options of another tool depend on each other."""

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
_ENTITY_OPTIONS: Final = {
    "topics": ("--topic", None),
    "brokers": ("--broker", "--all-brokers"),
    "groups": ("--group", None),
    "client-metrics": ("--client-metrics", None),
    "users": ("--user", "--any-user"),
    "clients": ("--client", "--any-client"),
    "ips": ("--ip", "--any-ip"),
}
"""For each entity type of kafka-configs, Ottla's options for one entity and for the default."""


def consume(line: CommandLine) -> None:
    """Complete a translated `consume` line: its patterns, its --format and its topic."""
    _translate_patterns(line)
    printed = {"print.value": "true", **dict(line.fields)}
    if line.values("-K"):
        printed["print.key"] = "true"
    parts = [token for name, token in _FORMAT_PLACEHOLDERS.items() if printed.get(name) == "true"]
    if (parts != ["%s"] or "line" in printed) and not line.has("--format", "--json"):
        separator = printed.get("-K", printed.get("key", "\\t")).replace("%", "%%")
        end = printed.get("line", "\\n").replace("%", "%%")
        line.options.append(("--format", separator.join(parts) + end))
    if line.has("--group") and ("--from", "end") in line.options:
        line.options.remove(("--from", "end"))  # A group without offsets starts at the end anyway.
    if not line.arguments and not line.has("--pattern"):
        line.arguments.append("TOPIC")
        line.differences.append("Fill in TOPIC.")


def _translate_patterns(line: CommandLine) -> None:
    """Translate topic patterns into --pattern options.

    kcat and rpk search a pattern anywhere in a name. Ottla and Kafka match the whole name.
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

    kcat hashes keys with CRC-32. It sends each file as one record, or with -l each line.
    """
    if line.has("--key", "--key-separator") and not line.has("--partition", "--partitioner"):
        line.options.append(("--partitioner", "consistent_random"))
    line.options += [("--file", name) for name in line.arguments]
    if line.arguments and not line.values("lines"):
        line.options.append(("--whole",))
    line.arguments.clear()


def list_if_no_topic(line: CommandLine) -> None:
    """List the topics if the line names none, since the other tools then describe all."""
    if not line.arguments:
        line.command = ["topic", "list"]


def status_if_no_topic(line: CommandLine) -> None:
    if not line.arguments:
        line.command = ["status"]


def put_group_first(line: CommandLine) -> None:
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
    if len(line.arguments) == 2 and "=" not in line.arguments[0]:
        line.arguments = ["=".join(line.arguments)]


def entities(line: CommandLine) -> None:
    """Translate the entities of kafka-configs, which pairs types and names in their order."""
    if line.tool and any(re.match(r"[^=]*[+-]=", change) for change in line.arguments):
        line.caveats.append("kafka-configs has no += or -=; in Ottla they change a list's items.")
    names = [None if key == "default" else name for key, name in line.fields if key != "type"]
    for number, kind in enumerate(line.values("type")):
        option, default = _ENTITY_OPTIONS.get(kind, (None, None))
        name = names[number] if number < len(names) else ""
        if option is not None and name:
            line.options.append((option, name))
        elif default is not None and name is None:
            line.options.append((default,))
        elif line.command != ["quota", "describe"]:
            line.differences.append(f"Name one of the {kind}; the command's --help shows how.")
