"""Prints the records of `ottla consume`: as stored, decoded, in a format, or as JSON."""

from __future__ import annotations

import sys
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from ottla.cli.records.record_format import RecordFormat
from ottla.cli.terminal.output import note, say, visible, write
from ottla.record.json_format import json_line, record_json
lazy from ottla.client.consuming.fetcher import ConsumerRecord
lazy from ottla.tools.search import Decoder, Shown

_DECODE_WARNINGS_MAX = 5
"""The most warnings about individual values that could not be decoded.

One more is allowed for the decoder's general warning.
"""


class RecordPrinter:
    """Prints records to standard output.

    A pipe or a file receives the bytes unchanged. A terminal receives text with escaped control
    characters, since whoever produced a record could otherwise control the terminal.

    A `Shown` is a decoded key or value. Its `note` explains why decoding failed, if it did.
    """

    def __init__(
        self,
        decoder: Callable[[str], Decoder] | None,
        *,
        with_key: bool,
        as_json: bool,
        record_format: RecordFormat | None = None,
    ) -> None:
        """`decoder` returns the decoder of a topic."""
        self._decoder = decoder
        self._format = record_format
        self._with_key = with_key
        self._as_json = as_json
        self._is_terminal = sys.stdout.isatty()
        self._reported_reasons: set[str] = set()
        self.count = 0

    def __call__(self, record: ConsumerRecord, **more: int) -> None:
        """Print a record. `more` has further fields for JSON."""
        self.count += 1
        if self._as_json:
            write(json_line(record_json(record) | more | self._decoded_fields(record)))
            return
        if self._format is not None:
            self._print_formatted(self._format, record)
            return
        key, value = record.key or b"", record.value or b""
        if self._decoder is not None:
            decoder = self._decoder(record.topic)
            value = _encode_text(self._warn_if_undecoded(decoder.value(record)))
            key = _encode_text(decoder.key(record)) if self._with_key else b""
        parts = (key, value) if self._with_key else (value,)
        if self._is_terminal:
            say("\t".join(visible(part.decode(errors="backslashreplace")) for part in parts))
        else:
            write(b"\t".join(parts) + b"\n")

    def warn(self, reason: str | None, start: str = "") -> None:
        """Print a warning about a decoding problem, unless the same reason was already printed.

        `start` is text to put before the reason. The number of warnings is limited by
        `_DECODE_WARNINGS_MAX`.
        """
        if not reason or reason.endswith(tuple(self._reported_reasons)):
            return
        if len(self._reported_reasons) < _DECODE_WARNINGS_MAX + (not start):
            self._reported_reasons.add(reason)
            reason = reason.replace("paste a schema", "use --schema FILE or --registry URL")
            note(f"warning: {start}{visible(reason)}")

    def _print_formatted(self, record_format: RecordFormat, record: ConsumerRecord) -> None:
        if self._decoder is not None:
            decoder = self._decoder(record.topic)
            record = replace(
                record,
                key=record.key and _encode_text(decoder.key(record)),
                value=record.value and _encode_text(self._warn_if_undecoded(decoder.value(record))),
            )
        if self._is_terminal:
            text = record_format.apply(record, _escape_controls).decode(errors="backslashreplace")
            say(text.removesuffix("\n"))
        else:
            write(record_format.apply(record))

    def _warn_if_undecoded(self, value: Shown) -> Shown:
        if value.note and not any(
            reported.endswith(value.note) for reported in self._reported_reasons
        ):
            self.warn(value.note, "a value is not decoded: ")
        return value

    def _decoded_fields(self, record: ConsumerRecord) -> dict[str, Any]:
        """Return the decoded key and value as fields for JSON.

        Both are strings, even if they contain JSON, because parsing would change long numbers.
        """
        if self._decoder is None:
            return {}
        decoder = self._decoder(record.topic)
        key, value = decoder.key(record), self._warn_if_undecoded(decoder.value(record))
        return {
            "key_decoded": None if record.key is None else key.text,
            "value_decoded": None if record.value is None else value.text,
        }


def _escape_controls(data: bytes) -> bytes:
    return visible(data.decode(errors="backslashreplace")).encode()


def _encode_text(shown: Shown) -> bytes:
    return shown.text.encode(errors="backslashreplace")
