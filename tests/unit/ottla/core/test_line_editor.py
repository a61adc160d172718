"""The keys that edit a typed line."""

import pytest

from ottla.core.errors import ConfigError
from ottla.core.text import line_editor
from ottla.core.text.line_editor import EditingKeys, LineEditor


@pytest.mark.parametrize(
    ("keys", "text", "erased_columns"),
    [
        ("ab\x7fc\n", "ac\n", 1),
        ("aü\x7f\n", "a\n", 1),
        ("a中🎉\x7f\x7f\n", "a\n", 4),
        ("abc\t\x7f\td\n", "abc\td\n", 5),
        ("a\x1b\x7f\n", "a\n", 2),
        ("a\n\x7f\x17\x15b\n", "a\nb\n", 0),
        ("one two \x17three\n", "one three\n", 4),
        ("one two\x15three\n", "three\n", 7),
        ("a\x16\x7f\x16\x04\n", "a\x7f\x04\n", 0),
        ("a\x04b\n", "ab\n", 0),
        ("a\n\x04b\n", "a\n", 0),
        ("a\x04\x04b\n", "a", 0),
        ("a\nunfinished", "a\n", 0),
    ],
)
def test_keys_edit_the_line_and_the_screen(keys: str, text: str, erased_columns: int) -> None:
    editor = LineEditor(EditingKeys())
    echo = b"".join(editor.add_keys(bytes([byte])) for byte in keys.encode())
    assert editor.finished.decode() == text
    assert echo.count(b"\b \b") == erased_columns


def test_control_characters_are_not_echoed_raw() -> None:
    assert LineEditor(EditingKeys()).add_keys(b"\x1b[2J\t\n") == b"^[[2J\t\n"


def test_an_endless_line_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(line_editor, "LINE_BYTES_MAX", 10)
    with pytest.raises(ConfigError, match="more than 10 bytes"):
        LineEditor(EditingKeys()).add_keys(b"x" * 11)
