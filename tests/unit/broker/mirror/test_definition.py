"""Requests that create and change links."""

from dataclasses import replace

import pytest

from broker.mirror.definition import changed_link, describe_link, new_link
from ottla.core.errors import ProtocolError
from ottla.protocol.calls.mirror import LinkRequest, LoginChange, SourceSecurity

SECRET = "pass4source"
CERTIFICATE = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
KEY = f"-----BEGIN PRIVATE KEY-----\n{SECRET}\n-----END PRIVATE KEY-----\n"
LOGINS = [
    SourceSecurity(mechanism="PLAIN", user="reader", secret=SECRET),
    SourceSecurity(mechanism="OAUTHBEARER", secret=SECRET),
    SourceSecurity(tls_ca=KEY + CERTIFICATE, tls_cert=CERTIFICATE + KEY),
]


def link_with(**fields):
    return new_link(LinkRequest(**{"name": "old", "bootstrap": "a,b:9093", **fields}))


@pytest.mark.parametrize("security", LOGINS)
def test_stored_credentials_never_go_to_a_new_address(security):
    link = link_with(security=security)
    for bootstrap in ("c", "a,b:9093,c", "a:1"):
        with pytest.raises(ProtocolError, match="give them again"):
            changed_link(link, LinkRequest(bootstrap=bootstrap))
    assert changed_link(link, LinkRequest(bootstrap="a:9092")).security == link.security
    moved = changed_link(link, LinkRequest(bootstrap="c", security=SourceSecurity()))
    assert moved.security == moved.security.without_secrets()


def test_a_new_password_moves_a_link_unless_it_has_a_key_too():
    request = LinkRequest(bootstrap="c", secret="new")
    assert changed_link(link_with(security=LOGINS[0]), request).security.password == "new"
    both = SourceSecurity(tls_cert=CERTIFICATE + KEY, mechanism="PLAIN", user="u", secret="s")
    with pytest.raises(ProtocolError, match="--from-config"):
        changed_link(link_with(security=both), request)


@pytest.mark.parametrize("security", LOGINS)
def test_only_the_secret_fields_contain_a_secret(security):
    link = link_with(security=security)
    assert SECRET not in repr((link, describe_link(link)))
    assert not link.security.lacks_secret
    assert link.security.without_secrets().lacks_secret


@pytest.mark.parametrize(
    ("fields", "words"),
    [
        ({"bootstrap": None}, "no bootstrap address"),
        ({"bootstrap": f"reader:{SECRET}@a:1"}, "no user or password"),
        ({"bootstrap": "a\nb"}, "host:port"),
        ({"bootstrap": "a:" + "1" * 5000}, "too long"),
        ({"bytes_per_second": 1 << 63}, "out of range"),
        ({"topics": ("t",) * 1001}, "at most 1000"),
        ({"secret": SECRET}, "SASL mechanisms"),
        ({"security": SourceSecurity(mechanism="PLAIN", user="u")}, "a password"),
        ({"security": SourceSecurity(tls_ca="ca.pem")}, "read no file"),
        ({"security": SourceSecurity(tls_cert="node.pem", tls_key=KEY)}, "read no file"),
        ({"security": SourceSecurity(tls_cert=CERTIFICATE, tls_key="node.key")}, "text in PEM"),
    ],
)
def test_a_wrong_request_is_refused_without_its_secret(fields, words):
    with pytest.raises(ProtocolError, match=words) as found:
        link_with(**fields)
    assert SECRET not in str(found.value)


@pytest.mark.parametrize(
    "change",
    [{"user": "other"}, {"mechanism": "SCRAM-SHA-256"}, {"tls_ca": CERTIFICATE}, {"tls": False}],
)
def test_one_part_of_a_login_changes_only_with_its_password(change):
    security = replace(LOGINS[0], tls=True)
    link, request = link_with(security=security), LinkRequest(login=LoginChange(**change))
    with pytest.raises(ProtocolError, match="password again"):
        changed_link(link, request)
    changed = changed_link(link, replace(request, secret=SECRET))
    assert changed == link_with(security=replace(security, **change))
