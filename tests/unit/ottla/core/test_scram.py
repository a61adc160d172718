"""Credentials from passwords, compared with the library that checks them."""

from __future__ import annotations

import pytest
import scramp

from ottla.core.security.scram import ScramCredential, ScramMechanism, salted_password

SALT = b"0123456789abcdef"


@pytest.mark.parametrize("mechanism", ScramMechanism)
def test_a_credential_has_the_keys_that_rfc_5802_derives(mechanism: ScramMechanism) -> None:
    salted = salted_password(mechanism, "pencil", SALT, 4096)
    found = ScramCredential.from_salted_password(mechanism, salted, SALT, 4096)
    expected = scramp.ScramMechanism(mechanism.sasl_name).make_auth_info(
        "pencil", iteration_count=4096, salt=SALT
    )
    assert (found.salt, found.stored_key, found.server_key, found.iterations) == expected


def test_a_credential_does_not_show_its_keys() -> None:
    assert repr(ScramCredential(b"salt", b"stored", b"server", 4096)) == (
        "ScramCredential(iterations=4096)"
    )
