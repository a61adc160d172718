"""What an entry reports about a user: the name of a failed login, a creation and a deletion."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any, cast

import pytest

from broker.api.audit.audit import Audit
from broker.api.audit.changes import CHANGE_SPECS, changed_resources, password_additions
from broker.api.audit.entry import TEXT_CHARACTERS_MAX, AuditEntry
from broker.api.audit.summary import attempted_user_text
from broker.api.handlers import sasl
from broker.api.security.sasl.authentication import Authentication, SaslListener
from broker.api.security.sasl.mechanisms import SaslMechanismFactory
from broker.api.security.sasl.settings import SaslSettings
from ottla.core.security.scram import ScramMechanism
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.alter_user_scram_credentials_request import (
    AlterUserScramCredentialsRequest,
    ScramCredentialDeletion,
)
from ottla.protocol.messages.sasl_authenticate_request import SaslAuthenticateRequest
from ottla.protocol.messages.sasl_handshake_request import SaslHandshakeRequest
from tests.support.broker.fake_broker import FakeBroker
from tests.support.security.sasl import credentials


def test_a_failed_login_has_the_name_and_not_the_password(fake_broker: FakeBroker) -> None:
    offered = SaslSettings(mechanisms=("PLAIN",), failure_delay_ms=0)
    mechanisms = SaslMechanismFactory(credentials({"alice": "secret"})).offered(offered)
    context = fake_broker.context(ApiKey.SASL_AUTHENTICATE, 2)
    listener = SaslListener("SAFE", "SASL_SSL", offered, mechanisms)
    context.session.sasl = Authentication(listener, context.session)
    entries: list[AuditEntry] = []
    audit = Audit(cast(Any, SimpleNamespace(note=entries.append)))
    handshake, authenticate = (audit.wrap(spec, has_authorizer=False) for spec in sasl.HANDLERS)
    handshake.handle(fake_broker.services, context, SaslHandshakeRequest("PLAIN"))
    request = SaslAuthenticateRequest(b"\0mallory\0swordfish")
    asyncio.run(cast(Any, authenticate.handle(fake_broker.services, context, request)))
    (line,) = (entry.line(0, 1) for entry in entries)
    assert b'"attempted_user": "mallory"' in line
    assert b"swordfish" not in line


@pytest.mark.parametrize("name", ["alcie", "Bob", "bob@example.org", "billing-2"])
def test_a_plain_name_of_no_user_is_shown(name: str) -> None:
    assert attempted_user_text(name, is_user=False) == name


@pytest.mark.parametrize(
    "name", ["hunter2", "Zq3vXb0kTmW8yLr5NcA1dHs7UeJf9GpK", "eyJhbGciOi.eyJzdWIi.c2ln", "a" * 41]
)
def test_a_name_that_may_be_a_secret_is_shown_only_if_a_user_has_it(name: str) -> None:
    assert attempted_user_text(name, is_user=False) == "(hidden)"
    assert attempted_user_text(name, is_user=True) == name


def test_a_long_name_is_cut() -> None:
    assert len(attempted_user_text("a" * 30_000, is_user=True)) == TEXT_CHARACTERS_MAX + 1


@pytest.mark.parametrize("removed", ScramMechanism)
@pytest.mark.parametrize("stored", ScramMechanism)
def test_a_deletion_reports_whether_the_user_has_another_password(
    removed: ScramMechanism, stored: ScramMechanism
) -> None:
    request = AlterUserScramCredentialsRequest([ScramCredentialDeletion("alice", removed)], [])
    spec = CHANGE_SPECS[ApiKey.ALTER_USER_SCRAM_CREDENTIALS]
    (changed,) = changed_resources(spec, request, None, 0)
    state: Any = SimpleNamespace(scram_credentials={("alice", stored): None})
    assert password_additions(lambda: state, {}, changed) == {"is_last_password": removed is stored}
