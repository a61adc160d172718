from __future__ import annotations

from broker.api.quotas.table import QuotaClient
from broker.api.security.session import Session


def test_a_request_counts_for_its_own_client_id_and_the_principal_of_the_session() -> None:
    session = Session("c-1", "CLIENTS", "10.0.0.7")
    billing = session.quota_client("billing")
    assert billing == QuotaClient("ANONYMOUS", "billing")
    assert session.quota_client("billing") is billing
    assert session.quota_client(None) == QuotaClient("ANONYMOUS", "")
    session.authenticate("User:anna", "PLAIN", None)
    assert session.quota_client(None) == QuotaClient("anna", "")


def test_log_lines_name_the_connection_and_the_client() -> None:
    session = Session("c-1", "CLIENTS", "10.0.0.7")
    session.port = 51_234
    assert str(session) == "connection c-1 (CLIENTS, client at 10.0.0.7:51234)"
    session.client_id = "billing"
    assert str(session) == "connection c-1 (CLIENTS, client 'billing' at 10.0.0.7:51234)"
