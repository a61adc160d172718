"""The option `--names`, which makes a list print only names, for scripts."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

import typer

from ottla.cli.options.exclusive import exclude
from ottla.cli.terminal.output import say, visible

NamesOption = Annotated[
    bool, typer.Option("--names", "-q", help="Print only the names, one in each line.")
]


def print_names(names: Iterable[object], *, json_output: bool) -> None:
    exclude({"--names": True, "--json": json_output})
    for name in names:
        say(visible(str(name)))
