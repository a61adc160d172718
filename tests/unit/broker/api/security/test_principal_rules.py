from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from broker.api.security.principal_rules import PrincipalRules
from tests.support.security.certificates import Authority


def without_subject(folder: Path, *alternative_names: str) -> bytes:
    signed = Authority(folder).sign("alice", *alternative_names, subject="/")
    return ssl.PEM_cert_to_DER_cert(signed.certificate.read_text())


def test_the_first_rule_that_matches_the_whole_name_decides() -> None:
    rules = PrincipalRules(
        "RULE:^CN=(.*?),OU=Services.*$/$1/L, "
        "RULE:^CN=(.*?),OU=(.*?),O=(.*?),C=(.*?)$/$1@$2/L,"
        "RULE:^.*UID=([a-z0-9.]*).*$/$1/U,"
        "RULE:CN=x/never/,"
        "DEFAULT"
    )
    for name, user in {
        "CN=Duke,OU=Services,O=Example,C=DE": "duke",
        "CN=Duke,OU=Billing,O=Example,C=DE": "duke@billing",
        "UID=duke,O=Example": "DUKE",
        "CN=xy": "CN=xy",
        "": "",
    }.items():
        assert rules.user(name) == user


@pytest.mark.process
def test_a_certificate_without_a_subject_has_an_empty_name_as_in_kafka(tmp_path: Path) -> None:
    certificate = without_subject(tmp_path, "critical", "DNS:alice")
    assert PrincipalRules("DEFAULT").principal(certificate) == "User:"
    assert PrincipalRules("RULE:^$/nobody/,DEFAULT").principal(certificate) == "User:nobody"
    with pytest.raises(ValueError, match="no rule of ssl.principal.mapping.rules matches ''"):
        PrincipalRules("RULE:^CN=(.*)$/$1/").principal(certificate)


@pytest.mark.process
def test_a_certificate_without_a_subject_needs_critical_names_as_in_java(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match="its subjectAltName must be critical"):
        PrincipalRules("DEFAULT").principal(without_subject(tmp_path, "DNS:alice"))


def test_without_default_a_name_can_match_no_rule() -> None:
    assert PrincipalRules("RULE:^CN=([^,]*)$/$1/").user("CN=alice,O=Example") is None


@pytest.mark.parametrize(
    ("rule", "user"),
    [
        (r"RULE:CN=(\w+),O=(.*)/$2-$1/", "A, B-alice"),
        (r"RULE:CN=(\w+),O=.*/$0/", "CN=alice,O=A, B"),
        (r"RULE:CN=(\w+),O=.*/$12/", "alice2"),
        (r"RULE:CN=(\w+),O=.*/\$1\/\\/", "$1/\\"),
        (r"RULE:CN=(\w+)(,C=.*)?,O=.*/[$2]/", "[]"),
        (r"RULE:.*/guest/", "guest"),
        (r"RULE:.*//", ""),
        (r",, RULE:CN\/x// ,,DEFAULT,", "CN=alice,O=A, B"),
    ],
)
def test_what_a_replacement_can_hold(rule: str, user: str) -> None:
    assert PrincipalRules(rule).user("CN=alice,O=A, B") == user


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        ("", "there is no rule"),
        (" , ,", "there is no rule"),
        ("default", "'default' is not a rule"),
        ("DEFAULT/L", "'DEFAULT/L' is not a rule"),
        ("DEFAULT, RULE:CN=(.*)/$1, DEFAULT", r"'RULE:CN=(.*)/$1' is not a rule"),
        ("RULE:CN=(.*)/$1/LU,DEFAULT", "'RULE:CN=(.*)/$1/LU' is not a rule"),
        ("RULE:CN=(.*)/$1/l", "'RULE:CN=(.*)/$1/l' is not a rule"),
        ("rule:CN=(.*)/$1/", "'rule:CN=(.*)/$1/' is not a rule"),
        ("RULE:CN=(/$1/", "'RULE:CN=(/$1/' is wrong: missing )"),
        ("RULE:(?!CN).*/x/", "'RULE:(?!CN).*/x/' is wrong: invalid perl operator"),
        ("RULE:CN=.*/$1/", "'RULE:CN=.*/$1/' is wrong: the pattern has no group $1"),
        ("RULE:CN=(.*)/${user}/", "a group's number must follow $"),
    ],
)
def test_a_wrong_rule_is_named(rules: str, message: str) -> None:
    with pytest.raises(ValueError) as caught:
        PrincipalRules(rules)
    assert message in str(caught.value)
