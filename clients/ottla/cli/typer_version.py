"""Checks at startup that the installed versions of Typer and Click work together.

A user's project may pin an old Typer. Package requirements cannot exclude only certain combinations
of two packages, so this check runs instead.
"""

from __future__ import annotations

import sys

import typer

from ottla.core.errors import ConfigError


def check_typer_click_versions() -> None:
    """Raise ConfigError if the installed typer does not work with the installed click.

    Typer before 0.16 crashes with Click 8.2. With Click 8.3, Typer before 0.18 runs a command even
    if required options are missing.
    """
    release = _major_minor(typer.__version__)
    if release >= (0, 18):
        return
    from importlib.metadata import version  # noqa: PLC0415

    too_new = (8, 2) if release < (0, 16) else (8, 3)
    if _major_minor(version("click")) < too_new:
        return
    raise ConfigError(
        f"typer {typer.__version__} does not work with click {version('click')}; install "
        f"'typer>=0.18' or 'click<{too_new[0]}.{too_new[1]}' in {sys.prefix}"
    )


def _major_minor(version: str) -> tuple[int, ...]:
    return tuple(map(int, version.split(".")[:2]))
