"""Names of subjects, as Java's `X500Principal.getName()` writes them."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from broker.api.security.distinguished_name import subject_name
from tests.support.security.certificates import Authority

CN, C, O, OU = "550403", "550406", "55040a", "55040b"  # noqa: E741
DC, UID = "0992268993f22c640119", "0992268993f22c640101"
EMAIL, TITLE = "2a864886f70d010901", "55040c"
LARGE = "883703"  # 2.999.3
UTF8, PRINTABLE, IA5, BMP, UNIVERSAL = 12, 19, 22, 30, 28

Attribute = tuple[str, int, bytes]


def element(tag: int, *contents: bytes) -> bytes:
    content = b"".join(contents)
    if len(content) < 0x80:
        return bytes((tag, len(content))) + content
    length = len(content).to_bytes(3, "big")
    return bytes((tag, 0x83)) + length + content


def name(*parts: list[Attribute]) -> bytes:
    """An encoded name; each part is a list of attributes."""
    return element(
        0x30,
        *(
            element(
                0x31,
                *(
                    element(0x30, element(6, bytes.fromhex(kind)), element(tag, value))
                    for kind, tag, value in part
                ),
            )
            for part in parts
        ),
    )


def certificate(subject: bytes, *, version: bytes = element(0xA0, element(2, b"\2"))) -> bytes:
    """As much of a certificate as comes before and after its subject."""
    issuer = name([(CN, UTF8, b"issuer")])
    sequence = element(0x30)
    signed = element(0x30, version, element(2, b"\1"), sequence, issuer, sequence, subject)
    return element(0x30, signed, sequence)


@pytest.mark.parametrize(
    ("parts", "text"),
    [
        ([], ""),
        (
            [[(C, PRINTABLE, b"DE")], [(O, UTF8, b"Example")], [(CN, UTF8, b"alice")]],
            "CN=alice,O=Example,C=DE",
        ),
        ([[(DC, IA5, b"example")], [(UID, UTF8, b"7"), (CN, UTF8, b"a")]], "UID=7+CN=a,DC=example"),
        ([[(CN, UTF8, b'a,b=c+d<e>f#g;h"i\\j/k')]], r"CN=a\,b\=c\+d\<e\>f\#g\;h\"i\\j/k"),
        ([[(CN, UTF8, b"  a b \r")]], "CN=\\ \\ a b\\ \\\r"),
        ([[(CN, UTF8, b"  ")]], "CN=\\ \\ "),
        ([[(CN, UTF8, b"")]], "CN="),
        ([[(CN, UTF8, b"a\0b\nc")]], "CN=a\\00b\nc"),
        ([[(CN, UTF8, "Zoë ☃".encode())], [(CN, BMP, "ë☃".encode("utf-16-be"))]], "CN=ë☃,CN=Zoë ☃"),
        ([[(CN, UTF8, b"a\xff")]], "CN=a\ufffd"),
        ([[(CN, UNIVERSAL, b"\0\0\0a")]], "CN=#1c0400000061"),
        ([[(EMAIL, IA5, b"a@b")]], "1.2.840.113549.1.9.1=#1603614062"),
        ([[(TITLE, UTF8, b"Dr")], [(LARGE, UTF8, b"x")]], "2.999.3=#0c0178,2.5.4.12=#0c024472"),
        ([[(OU, UTF8, b"x" * 300)]], "OU=" + "x" * 300),
    ],
)
def test_the_name_has_the_form_of_kafka(parts: list[list[Attribute]], text: str) -> None:
    assert subject_name(certificate(name(*parts))) == text
    assert subject_name(certificate(name(*parts), version=b"")) == text


@pytest.mark.process
def test_the_subject_of_a_real_certificate_is_read(tmp_path: Path) -> None:
    signed = Authority(tmp_path).sign("alice")
    assert subject_name(ssl.PEM_cert_to_DER_cert(signed.certificate.read_text())) == "CN=alice"


def test_an_incomplete_certificate_is_an_error() -> None:
    whole = certificate(name([(CN, UTF8, b"alice")]))
    for end in range(len(whole)):
        with pytest.raises(ValueError, match="the subject of the certificate cannot be read"):
            subject_name(whole[:end])
    with pytest.raises(ValueError, match="cannot be read"):
        subject_name(b"\x30\x80" + whole[2:])
