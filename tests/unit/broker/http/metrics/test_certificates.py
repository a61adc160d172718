from __future__ import annotations

from broker.http.metrics.node import certificate_families
from broker.tls.certificates import ReloadingPemValue
from tests.support.broker.metrics_page import values


def test_each_certificate_reports_when_it_expires() -> None:
    clients = ReloadingPemValue("clients", (), lambda: ("context", 1_800_000_000.0))
    plaintext = ReloadingPemValue("nodes", (), lambda: ("nothing", None))
    assert values(certificate_families([clients, plaintext])) == {
        ("ottla_certificate_expiry_timestamp_seconds", "clients"): 1_800_000_000
    }
