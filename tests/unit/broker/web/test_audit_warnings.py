"""The findings that the console's audit page shows."""

from __future__ import annotations

from broker.web.console.audit import _warnings


def test_the_audit_page_shows_only_the_findings_that_may_concern_the_audit_log() -> None:
    shown = [
        "node 1, node 2: the audit log cannot be written to topic t: the disk is full",
        "node 3: it reports the problem background_work_fails",
    ]
    assert _warnings([(problem, "") for problem in (*shown, "node 1: compaction fails")]) == shown
