"""The error codes in a response."""

from __future__ import annotations

import dataclasses
from typing import Any


def error_codes(response: Any) -> set[int]:
    """All error codes in a response, wherever they are."""
    if isinstance(response, list):
        return {code for item in response for code in error_codes(item)}
    if not dataclasses.is_dataclass(response):
        return set()
    found = set()
    for field in dataclasses.fields(response):
        value = getattr(response, field.name)
        found |= {value} if field.name.endswith("error_code") else error_codes(value)
    return found
