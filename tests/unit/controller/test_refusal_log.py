"""Refused callers fill neither the log nor the memory."""

from __future__ import annotations

import logging

import pytest

from controller.callers import WARNING_INTERVAL_SECONDS, WARNINGS_PER_INTERVAL_MAX, RefusalLog


def test_each_fault_is_logged_once_a_minute(caplog: pytest.LogCaptureFixture) -> None:
    now = [0.0]
    log = RefusalLog(logging.getLogger("test"), lambda: now[0])
    for port in range(3):
        log.warn(f"host:{port}", "no certificate")
    assert caplog.messages == ["a call from host:0 is refused: no certificate"]
    now[0] = WARNING_INTERVAL_SECONDS
    log.warn("host:9", "no certificate")
    assert len(caplog.messages) == 2


def test_many_faults_leave_few_lines(caplog: pytest.LogCaptureFixture) -> None:
    log = RefusalLog(logging.getLogger("test"), lambda: 0.0)
    for number in range(2 * WARNINGS_PER_INTERVAL_MAX):
        log.warn("host", f"fault {number}")
    assert len(caplog.messages) == WARNINGS_PER_INTERVAL_MAX
