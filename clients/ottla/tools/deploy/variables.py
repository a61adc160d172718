"""Parses and writes files of environment variables for `ottla deploy`, such as the credentials of
the backup storage. This module does no I/O.

People write such files for a shell or for docker, but systemd silently skips a line that begins
with `export`. The file is therefore parsed here, and rewritten in a form that systemd accepts.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from ottla.core.errors import ConfigError

NAMING_FILES: Final = (
    "AWS_CONFIG_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "GOOGLE_SERVICE_ACCOUNT",
)
"""The variables whose value is the path of a file. Each machine needs a copy of that file."""

_ASSIGNMENT_LINE_PATTERN: Final = re.compile(
    r"""(?:export\s+)?([A-Za-z_]\w*)\s*=\s*
    (?: "((?:[^"\\]|\\.)*)" | '([^']*)' | (?!["'\s])(.*?) )
    (?:\s+\#.*)?""",
    re.VERBOSE | re.ASCII,
)


def parse_variables(text: str, file_name: str) -> dict[str, str]:
    """Parse NAME=VALUE lines, and expand nothing. A ConfigError names the line, but no value."""
    variables = {}
    for number, line in enumerate(map(str.strip, text.split("\n")), 1):
        if not line or line.startswith("#"):
            continue
        match = _ASSIGNMENT_LINE_PATTERN.fullmatch(line)
        if match is None:
            raise ConfigError(f"{file_name}, line {number}: expected NAME=VALUE on one line")
        name, escaped, quoted, plain = match.groups("")
        if name.startswith("OTTLA_"):
            raise ConfigError(
                f"{file_name}, line {number}: remove {name}; settings belong in settings.toml"
            )
        variables[name] = re.sub(r'\\(["\\$`])', r"\1", escaped) or quoted or plain
    return variables


def variables_text(variables: Mapping[str, str]) -> str:
    """Return text that systemd, a shell and `parse_variables` read alike."""
    escaped = {name: re.sub(r'["\\$`]', r"\\\g<0>", value) for name, value in variables.items()}
    return "".join(f'{name}="{value}"\n' for name, value in escaped.items())
