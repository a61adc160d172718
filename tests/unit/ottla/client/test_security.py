from __future__ import annotations

import contextlib
import ssl
from typing import Any

import pytest

from ottla.client import Admin, Consumer, Producer, Security
from ottla.client.options import ClientOptions
from ottla.client.security import client_context
from ottla.core.errors import ConfigError
from tests.support.security.certificates import Authority


def test_the_mechanism_follows_from_the_credentials() -> None:
    assert Security().mechanism is None
    assert Security(user="a", password="b").mechanism == "SCRAM-SHA-512"
    assert Security(user="a", password="b", mechanism="PLAIN").mechanism == "PLAIN"
    assert Security(token="t").mechanism == "OAUTHBEARER"


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ({"user": "a"}, "belong together"),
        ({"password": "b"}, "belong together"),
        ({"user": "", "password": "b"}, "empty"),
        ({"user": "a", "password": "b", "token": "t"}, "either"),
        ({"user": "a", "password": "b", "mechanism": "GSSAPI"}, "choose from PLAIN, SCRAM-SHA-256"),
        ({"user": "a", "password": "b", "mechanism": "OAUTHBEARER"}, "needs a token"),
        ({"token": "t", "mechanism": "PLAIN"}, "needs a user and a password"),
        ({"mechanism": "PLAIN"}, "needs a user and a password"),
    ],
)
def test_contradictions(values: dict[str, Any], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        Security(**values)


def test_secrets_are_not_shown() -> None:
    options = ClientOptions.make(1, security=Security(user="a", password="hidden"))
    assert "hidden" not in repr(options)
    assert "hidden" not in repr(Security(token="hidden"))


def test_tls() -> None:
    context = ssl.create_default_context()
    assert Security().ssl_context() is None
    assert Security(tls=context).ssl_context() is context
    trusting = Security(tls=True).ssl_context()
    assert trusting is not None
    assert trusting.verify_mode is ssl.CERT_REQUIRED
    for client in (Admin, Consumer, Producer):
        with pytest.raises(ConfigError, match="either ssl_context or the tls of security"):
            client("h:1", ssl_context=context, security=Security(tls=True))
    assert ClientOptions.make(1, context, security=Security(user="a", password="b")).security


def test_an_authority_without_key_usage_is_trusted_on_every_python(tmp_path) -> None:
    signed = Authority(tmp_path, is_strict=False).sign("localhost")
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(signed.certificate, signed.key)
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = serving.wrap_bio(up, down, server_side=True)
    client = client_context(str(signed.authority)).wrap_bio(down, up, server_hostname="localhost")
    for end in (client, server, client, server):
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    assert client.getpeercert()["subjectAltName"] == (("DNS", "localhost"),)
