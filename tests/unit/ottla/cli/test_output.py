from __future__ import annotations

import io
import json
import subprocess
import sys

import pytest

from ottla.cli.terminal.output import RetryReporter, fail, note, print_json, print_table, say
from tests.support.paths import program_text


def test_errors_are_one_line(capsys: pytest.CaptureFixture[str]) -> None:
    fail("what  went wrong")
    assert capsys.readouterr().err == "error: what went wrong\n"


def test_tables_are_not_cut_in_a_pipe(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("COLUMNS", raising=False)
    print_table(["Name", "#Count"], [["x" * 150, "7"], ["[bold]markup[/bold]", "12"]])
    shown = capsys.readouterr().out
    assert "x" * 150 in shown
    assert "[bold]markup[/bold]" in shown
    assert "\x1b" not in shown


def test_json(capsys: pytest.CaptureFixture[str]) -> None:
    print_json({"ä": [1]})
    assert capsys.readouterr().out == '{\n  "ä": [\n    1\n  ]\n}\n'


@pytest.mark.process
@pytest.mark.parametrize("call", ["write", "say"])
def test_a_reader_that_leaves_ends_it_quietly(call: str, monkeypatch) -> None:
    monkeypatch.setenv("CALL", call)
    code = program_text(__file__, "output_reader_leaves_ends.py")
    process = subprocess.Popen(
        [sys.executable, "-c", code], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    assert process.stdout is not None
    assert process.stderr is not None
    process.stdout.read(10)
    process.stdout.close()
    assert process.stderr.read() == b""
    process.stderr.close()
    assert process.wait() == 0


def test_retries_are_told_after_a_while_and_not_too_often(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 100.0
    errors = io.StringIO()
    monkeypatch.setattr("ottla.cli.terminal.output.time.monotonic", lambda: now)
    monkeypatch.setattr(sys, "stderr", errors)
    report = RetryReporter()
    for tenths in range(120):
        now = 100.0 + tenths / 10
        report(f"try at {now:.1f}")
    assert errors.getvalue().splitlines() == ["try at 101.0", "try at 106.0", "try at 111.0"]
    now = 500.0
    report("another time")
    assert len(errors.getvalue().splitlines()) == 3


@pytest.mark.parametrize("width", ["20", "40", "60", "80"])
def test_a_narrow_terminal_cuts_no_address_off(
    width: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", width)
    words = ["1001", "broker-1.example.org:19092", "KAsPHnUPwjREn6ncv1jgtw", "123456"]
    print_table(
        ["#Broker", "Address", "Directory", "#Replicas", "Note"], [[*words, "one two three " * 9]]
    )
    shown = capsys.readouterr().out
    assert "…" not in shown
    assert all(word in shown for word in words)
    assert "one two three " * 8 in shown
    assert "─" * int(width) not in shown


HOSTILE = "a\x1b[2J\x9b31m\r\x07\x7f\u202eb"


@pytest.mark.parametrize(
    "show", [say, note, fail, print_json, lambda name: print_table(["Name"], [[name]])]
)
def test_a_name_cannot_control_the_terminal(capsys, show) -> None:
    show(HOSTILE)
    shown = "".join(capsys.readouterr())
    assert "[2J" in shown
    assert shown.replace("\n", "").isprintable()


def test_escaped_json_has_the_same_value(capsys) -> None:
    print_json({HOSTILE: "\ud800 👩\u200d💻"})
    assert json.loads(capsys.readouterr().out) == {HOSTILE: "\ud800 👩\u200d💻"}


def test_a_name_cannot_forge_a_row(capsys) -> None:
    print_table(["Name"], [["a\nb"]])
    assert "a\\nb" in capsys.readouterr().out


def test_columns_are_aligned_by_their_width_on_the_screen(capsys):
    print_table(["Name", "#Count", "Note"], [["注文 ä", "7", ""], ["a", "1234567", "[bold]x"]])
    assert capsys.readouterr().out.splitlines() == [
        "",
        " Name       Count   Note",
        " " + "─" * 26,
        " 注文 ä         7",
        " a        1234567   [bold]x",
        "",
    ]
