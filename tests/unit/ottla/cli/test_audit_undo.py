"""The command with which `ottla audit` undoes a reset."""

from __future__ import annotations

import json
import shlex

import pytest

from ottla.cli.security.audit import _print_entry
from ottla.cli.terminal import next_steps
from ottla.tools.audit.log import Line
from ottla.tools.audit.undo import UndoCollector


def print_reset(group_id: str) -> None:
    change = {
        "previous_offsets": {"orders": {"0": 5, "1": None}},
        "request": {"id": "7-1", "partition_count": 2},
    }
    entry = {"node_id": 1, "api": "OFFSET_COMMIT", "resource_name": group_id, "change": change}
    _print_entry(Line(0, json.dumps(entry).encode()), UndoCollector(), json_output=False)


@pytest.mark.parametrize("group_id", ["billing", "it's $(x); --cluster y", "--cluster"])
def test_the_command_keeps_the_name_as_text_and_selects_the_same_cluster(
    group_id: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(next_steps, "own_options", {"bootstrap": "east:9092"})
    print_reset(group_id)
    words = shlex.split(capsys.readouterr().out.partition("To undo: ")[2])
    options = ["--set", "orders:0=5,1=none", "--execute", "--bootstrap", "east:9092"]
    expected = [*options, "--", group_id] if group_id.startswith("-") else [group_id, *options]
    assert words == ["ottla", "group", "reset-offsets", *expected]


def test_a_name_that_cannot_be_printed_gets_no_command(capsys: pytest.CaptureFixture[str]) -> None:
    print_reset("billing\n")
    assert "undo" not in capsys.readouterr().out
