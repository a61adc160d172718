"""Decides whether a translated command line is presented as equivalent to what the user typed.

This package translates command lines of other tools, such as kcat, into Ottla's. A translation is
*equivalent* only if a test runs both the real tool and Ottla's command, and finds the same effect.
The test must cover the tool, the command and every option that the user typed. Any other
translation is presented as "the closest command", with caveats.

The test cases are in tests/support/client/equivalents.py. A unit test checks that they cover
exactly `TESTED_OPTIONS`.
"""

from __future__ import annotations

import re
from typing import Final

from ottla.cli.habits.rules import CommandLine

_TOOL_PATTERN: Final = r"(?:\S*[/\\])?(kcat|kafka-[a-z-]+)(?:\.sh|\.bat)?"
_OPTIONS_TESTED_BY_VALUE: Final = ("--entity-type", "--resource-pattern-type", "-o")
"""Each value of these options needs a test of its own."""
ARGUMENT: Final = "ARGUMENT"
"""Stands for a positional argument in the list of the options that the user typed."""

_ACL_OPTIONS = (
    "--bootstrap-server --allow-principal --allow-principal… --allow-host --operation --operation… "
    "--topic --topic… --group --transactional-id --cluster --producer --consumer "
    "--resource-pattern-type=literal --resource-pattern-type=prefixed"
)
_CONFIG_OPTIONS = "--alter --bootstrap-server --entity-type=topics --entity-name"
TESTED_OPTIONS: Final = {
    ("kafka-acls", "acl allow"): f"--add {_ACL_OPTIONS}",
    ("kafka-acls", "acl deny"): (
        "--add --bootstrap-server --deny-principal --deny-host --allow-principal --allow-host "
        "--operation --topic"
    ),
    ("kafka-acls", "acl remove"): f"--remove --force --deny-principal --deny-host {_ACL_OPTIONS}",
    ("kafka-topics", "topic create"): (
        "--create --bootstrap-server --topic --partitions --replication-factor --config --config… "
        "--if-not-exists"
    ),
    ("kafka-topics", "topic delete"): "--delete --bootstrap-server --topic --if-exists",
    ("kafka-topics", "topic add-partitions"): "--alter --bootstrap-server --topic --partitions",
    ("kafka-configs", "config set"): f"{_CONFIG_OPTIONS} --topic --add-config",
    ("kafka-configs", "config unset"): f"{_CONFIG_OPTIONS} --delete-config",
    ("kafka-consumer-groups", "group delete"): "--delete --bootstrap-server --group --group…",
    ("kafka-consumer-groups", "group delete-offsets"): (
        "--delete-offsets --bootstrap-server --group --topic"
    ),
    ("kafka-consumer-groups", "group reset-offsets"): (
        "--reset-offsets --bootstrap-server --group --topic --to-earliest --to-latest "
        "--to-offset --shift-by --execute --dry-run"
    ),
    ("kcat", "consume"): "-C -b -t -p -e -q -c -f -K -o=beginning",
}
"""The tested options for each pair of another tool and an Ottla command.

The first option selects the tool's action, so an equivalent command line must contain it. A
trailing "…" means that the option is also tested when it is given more than once.
"""

_DIFFERENCE_NOTES_BY_COMMAND: Final = {
    "consume": "The output and the client's settings are Ottla's.",
    "produce": (
        "Unlike kcat, Ottla drops a carriage return at the end of a line, and may send empty lines."
        " It refuses a JSON array over several lines unless you add --array or --lines."
    ),
    "topic delete": "Ottla asks first on a terminal. It takes names, and no patterns.",
    "topic delete-records": "An offset needs --partition. Deleted records cannot be restored.",
    "group delete": "With --execute, Ottla deletes a group of any type without asking.",
    "group delete-offsets": "With --execute, Ottla deletes the offsets without asking.",
    "group export-offsets": "Ottla leaves out the partitions in which the group has no offset.",
    "group reset-offsets": (
        "Ottla also sets offsets for partitions that have none yet. It refuses a file that "
        "lacks partitions of the group, or has an offset beyond the log."
    ),
    "config set": "Ottla asks first on a terminal if the change may remove records.",
    "user add": "If the user exists, Ottla replaces the passwords of all mechanisms.",
    "user remove": "Ottla also removes the user's allow entries and groups (see --keep-rights).",
    "schema delete": "Without --version, Ottla deletes all versions of the subject.",
    "leader elect": "Without --topic, the election applies to all partitions.",
    "reassign apply": "Ottla removes the throttle when the move ends.",
    "reassign cancel": "Without --topic, Ottla cancels all reassignments.",
    "upgrade finalize": "Ottla raises the cluster to its latest level. This cannot be undone.",
    "up": "Ottla starts local processes, and no containers.",
    "down": "This stops all brokers of 'ottla up', and no container. --delete removes their data.",
}
"""What a user of another tool may not expect of an Ottla command."""


def parse_tool_name(word: str) -> str:
    """Return kcat or the name of one of Kafka's scripts, or "" if the word is neither."""
    match = re.fullmatch(_TOOL_PATTERN, word)
    return match[1] if match else ""


def used_options(line: CommandLine) -> set[str]:
    """Return the options that the user typed, in the notation of `TESTED_OPTIONS`."""
    used: set[str] = set()
    for name, value in line.typed:
        option = f"{name}={value.lower()}" if name in _OPTIONS_TESTED_BY_VALUE else name
        used.add(f"{option}…" if option in used else option)
    return used


def caveats(line: CommandLine) -> list[str]:
    """Return sentences on why the translation may have another effect than the typed command.

    The list is empty if the translation is equivalent.
    """
    command = " ".join(line.command)
    tested_options, typed_options = (
        TESTED_OPTIONS.get((line.tool, command), "").split(),
        used_options(line),
    )
    if not tested_options or tested_options[0] not in typed_options:
        untested_note = "No test compares this with the other tool, whose defaults may differ."
    elif untested_options := sorted(typed_options.difference(tested_options)):
        names = dict.fromkeys(re.sub("=.*", "", option) for option in untested_options)
        untested_note = f"No test compares this use of {', '.join(names)} with {line.tool}."
    else:
        return line.caveats
    known_differences = (
        [_DIFFERENCE_NOTES_BY_COMMAND[command]] if command in _DIFFERENCE_NOTES_BY_COMMAND else []
    )
    return [*line.caveats, *known_differences, untested_note]
