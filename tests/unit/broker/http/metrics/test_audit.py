from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from broker.http.metrics.network import audit_families
from tests.support.broker.metrics_page import values


def test_written_and_lost_entries_are_shown() -> None:
    queue = cast(Any, SimpleNamespace(written=3, lost=4))
    assert values(audit_families([queue, queue])) == {
        ("ottla_audit_written_entries_total",): 6,
        ("ottla_audit_lost_entries_total",): 8,
    }


def test_a_broker_without_an_audit_log_shows_zeros() -> None:
    assert set(values(audit_families(())).values()) == {0}
