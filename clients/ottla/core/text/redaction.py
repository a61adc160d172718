"""Redacts passwords, tokens and keys from a text before it is printed or logged.

Ottla never prints a value that it knows to be a secret. But errors quote addresses and names of
files, and people put a password into a URL, or paste a key or a token in the place of its file.
"""

from __future__ import annotations

import re
from typing import Final

HIDDEN: Final = "[hidden]"

# Clients choose parts of these texts, so no pattern may take quadratic time.
_SECRET_PATTERN: Final = re.compile(
    r"""
      (?P<scheme>://) [^\s/@:]*+ (?: : (?!\d{1,5}[/,]) (?: (?!://) \S )* )? (?=@)
    | (?P<parameter>[?&] (?i: [\w-]{0,32} (?:token|key|signature) | sig ) =) [^\s&'"]+
    | (?P<name>(?i: password | secret (?:\.key)? ) =) (?: "[^"]*" | [^\s&'"]+ )
    | -----BEGIN\ [A-Z ]{0,32}PRIVATE\ KEY----- [^-]* -----END\ [A-Z ]{0,32}PRIVATE\ KEY-----
    | (?<![\w-]) eyJ[\w-]{8,}+ \. [\w-]++ \. [\w-]*
    """,
    re.VERBOSE | re.ASCII,
)


def without_secrets(text: str) -> str:
    """Return `text` without credentials in URLs, `password=` values, PEM private keys and JWTs."""
    return _SECRET_PATTERN.sub(
        lambda found: (found["scheme"] or found["parameter"] or found["name"] or "") + HIDDEN, text
    )
