from __future__ import annotations

import shlex
import ssl

import pytest
from typer.testing import CliRunner

from ottla.cli.security import certs
from tests.support.machine.cluster_folder import (
    CLUSTER,
    INIT,
    certificate,
    deploy_command,
    machine,
    revoked,
)

pytestmark = pytest.mark.slow

deploy = pytest.fixture(deploy_command)


def test_an_update_makes_new_keys_on_request_and_says_how_to_revoke_the_old_ones(deploy):
    deploy(INIT)
    key, old = machine("a.test").files["node.key"], certificate("a.test")
    deploy("update")
    assert machine("a.test").files["node.key"] == key
    advice = deploy("update --new-keys").errors
    folder, new = CLUSTER / "machines/a.test", certificate("a.test")
    assert machine("a.test").files["node.key"] != key
    ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(
        folder / "node.pem", folder / "node.key"
    )
    command = advice.partition("ottla certs")[2].partition("Then")[0]
    assert CliRunner().invoke(certs.app, shlex.split(command)).exit_code == 0
    deploy("update")
    assert old.serial_number in revoked("a.test")
    assert new.serial_number not in revoked("a.test")
