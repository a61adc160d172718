"""The commands that Ottla suggests lead to the cluster that the user is working with.

After ``ottla topic delete orders --cluster staging``, the hint is ``ottla topic undelete orders
--cluster staging``. Without the option, it would change another cluster, or find none.
"""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from typing import Any, Final

from ottla.client.settings import target

_OF_FOLDER: Final = frozenset({"up", "down", "logs", "kill", "restart"})
_OF_BOTH: Final = frozenset({"status", "doctor", "console", "restore"})
_OF_CONNECTION: Final = frozenset(
    {"topic", "group", "txn", "produce", "consume", "dlt", "backup", "config", "quota", "user"}
    | {"acl", "broker", "reassign", "leader", "quorum", "upgrade", "scrub", "clock", "healing"}
    | {"mirror"}
)
_HINT: Final = re.compile(r"(?<=')ottla [a-z][^'\n]*(?=')")

own_options: dict[str, str] = {}
"""The command's own --bootstrap and --data, if they were typed. One process runs one command."""


def remember(context: Any, option: Any, value: Any) -> Any:
    """Store a typed --bootstrap or --data. This is the callback of both options."""
    if context.get_parameter_source(option.name).name == "COMMANDLINE":
        own_options[option.name] = str(value)
    return value


def command(*words: str) -> str:
    """Return a command for the cluster in use, quoted for a shell."""
    return _with_cluster(f"ottla {shlex.join(words)}")


def with_cluster(text: str) -> str:
    """Add the options that chose the cluster to each 'ottla …' in a sentence."""
    return _HINT.sub(lambda found: _with_cluster(found[0]), text)


def shell_setup(data: Path) -> list[str]:
    """Return the shell lines that point later commands to the cluster in the folder `data`."""
    lines = [f"unset {' '.join(names)}"] if (names := _overriding_variables()) else []
    if data.resolve() != target.data_folder().resolve():
        lines.append(f"export OTTLA_DATA={shlex.quote(str(data.absolute()))}")
    return lines


def _overriding_variables() -> list[str]:
    return [name for name in ("OTTLA_BOOTSTRAP", "OTTLA_CLUSTER") if os.environ.get(name)]


def _with_cluster(line: str) -> str:
    words = line.split()
    name = words[1]
    if not {"--bootstrap", "--cluster", "--data"}.isdisjoint(words):
        return line
    options: dict[str, object] = {**target.typed, **own_options}
    data = options.pop("data", None)
    if name in _OF_FOLDER:
        options = {}
    elif name not in _OF_BOTH | _OF_CONNECTION:
        return line
    if user := options.pop("user", None):  # after `quota` or `acl`, --user has another meaning
        line = f"ottla --user {shlex.quote(str(user))}{line.removeprefix('ottla')}"
    if data and name in _OF_CONNECTION:
        cleared = "".join(f"{variable}= " for variable in _overriding_variables())
        line = f"{cleared}OTTLA_DATA={shlex.quote(str(data))} {line}"
    elif data:
        options["data"] = data
    for key, value in options.items():
        line += f" --{key.replace('_', '-')}"
        line += "" if value is True else f" {shlex.quote(str(value))}"
    return line
