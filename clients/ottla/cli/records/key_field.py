"""Takes a record's key from a field of its JSON value, for `ottla produce --key-field`."""

from __future__ import annotations

import json

from ottla.cli.records.json_array import compact, json_state
from ottla.core.errors import ConfigError
from ottla.tools.search.json_path import EVERY, locate, parse_path


class KeyField:
    """The path of one field, written as in a filter. Raises ConfigError for any other path."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._steps = parse_path(path)
        if EVERY in self._steps:
            raise ConfigError(f"'{path}' selects several fields; select one, as in items[0].id")

    def key_of(self, value: bytes, *, as_json: bool) -> bytes:
        """Return the field's text, or with `as_json` its JSON. A number keeps its spelling.

        Raises ConfigError if the value has no usable key. The message has no subject, because the
        caller puts the line number before it.
        """
        try:
            text = value.decode()
        except UnicodeError:
            raise ConfigError("is not UTF-8; name the encoding, as in --encoding cp1252") from None
        if json_state(value) != "complete":
            raise ConfigError("is not one JSON value, which --key-field needs")
        place = next(locate(text, self._steps), None)
        if place is None:
            raise ConfigError(f"has no field '{self._path}' for its key")
        field = text[place.start : place.stop].rstrip()
        if field == "null":
            raise ConfigError(f"has null in its key field '{self._path}'")
        if field[0] in "{[" and not as_json:
            raise ConfigError(
                f"has {'an object' if field[0] == '{' else 'an array'} in its key field "
                f"'{self._path}'; select a string or a number inside it"
            )
        if as_json or field[0] != '"':
            return compact(field)
        try:
            return str(json.loads(field)).encode()
        except UnicodeError:
            raise ConfigError(
                f"has half a surrogate pair in its key field '{self._path}'"
            ) from None
