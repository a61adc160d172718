from __future__ import annotations

import logging
import threading

import pytest

from broker.node import log_thread
from tests.support.waiting import SECONDS_MAX


class Stalled(logging.Handler):
    """A disk that hangs, or a journal that does not read its pipe."""

    def __init__(self) -> None:
        super().__init__()
        self.lines: list[str] = []
        self.entered, self.resumed = threading.Event(), threading.Event()

    def emit(self, record: logging.LogRecord) -> None:
        self.entered.set()
        self.resumed.wait(SECONDS_MAX)
        self.lines.append(record.getMessage())


def test_a_stalled_log_blocks_nobody_and_reports_what_it_dropped(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    output, root, changing = Stalled(), logging.getLogger(), [0]
    monkeypatch.setattr(root, "handlers", [output])
    monkeypatch.setattr(log_thread, "EVENTS_MAX", 3)
    with log_thread.logging_in_thread():
        for number in range(6):
            changing[0] = number
            root.error("%s", changing)
            output.entered.wait(SECONDS_MAX)
        assert output.lines == []
        output.resumed.set()
    assert [line for line in output.lines if line[0] == "["] == ["[0]", "[1]", "[2]", "[3]"]
    assert sum(line.startswith("2 log lines were dropped") for line in output.lines) == 1
    assert root.handlers == [output]
