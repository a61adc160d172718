"""Refuses a typer that does not work with the installed click.

A project may pin an old typer, and no requirement can exclude only the pairs that fail.
"""

from __future__ import annotations

import sys

import typer

from ottla.core.errors import ConfigError


def check_typer() -> None:
    """Raise ConfigError if the installed typer does not work with the installed click.

    Before 0.16, typer crashes with click 8.2. Before 0.18, it runs a command without its required
    options with click 8.3.
    """
    release = _major_minor(typer.__version__)
    if release >= (0, 18):
        return
    from importlib.metadata import version

    too_new = (8, 2) if release < (0, 16) else (8, 3)
    if _major_minor(version("click")) < too_new:
        return
    raise ConfigError(
        f"typer {typer.__version__} does not work with click {version('click')}; install "
        f"'typer>=0.18' or 'click<{too_new[0]}.{too_new[1]}' in {sys.prefix}"
    )


def _major_minor(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")[:2]))
