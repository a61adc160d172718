"""Options of a command that exclude each other."""

from __future__ import annotations

from collections.abc import Mapping

import typer


def exclude(options: Mapping[str, bool | None]) -> None:
    """Raise a usage error if more than one of `options` was given.

    `options` maps each option's name to whether the user gave it.
    """
    used = [name for name, is_used in options.items() if is_used]
    if len(used) > 1:
        raise typer.BadParameter(f"{used[0]} and {used[1]} exclude each other")
