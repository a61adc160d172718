"""The distinguished name of a certificate's subject, written as Apache Kafka writes it.

Kafka's form is that of Java's `X500Principal.getName()`, RFC 2253 with Java's choices:

- The most specific part comes first: ``CN=alice,OU=Billing,O=Example,C=DE``.
- Only the keywords of RFC 2253 are used. Any other type is written as its number, and its value as
  ``#`` and the hexadecimal digits of its encoding. E-mail addresses are the best-known case.
- A backslash precedes each of ``, = + < > # ; " \\`` and spaces at both ends of a value.
- Strings are read in the encoding of their type, as in Java 25. Java 17 reads all of them as UTF-8.

The module reads only this one field, from a certificate that OpenSSL has verified:

    Certificate    SEQUENCE { tbsCertificate, … }
    tbsCertificate SEQUENCE { [0] version (may be absent), serialNumber, signature, issuer,
                              validity, subject, … }                                (RFC 5280, 4.1)
    subject        SEQUENCE OF SET OF SEQUENCE { type OBJECT IDENTIFIER, value }
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

_LONG_LENGTH_BIT: Final = 0x80
"""With this bit, the other bits count the bytes of an element's length (X.690, 8.1.3)."""
_KEYWORDS_BY_OID: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_TEXT_ENCODINGS_BY_TAG: Final = {
    12: "utf-8",  # UTF8String
    19: "latin-1",  # PrintableString
    20: "latin-1",  # T61String
    22: "latin-1",  # IA5String
    27: "latin-1",  # GeneralString
    30: "utf-16-be",  # BMPString
}
"""The strings that Java writes as text, by their tag."""
_VERSION_TAG: Final = 0xA0
_SPECIAL_CHARACTERS: Final = re.compile(r'[,=+<>#;"\\]')


class _DerElement(NamedTuple):
    tag: int
    content: bytes
    encoding: bytes
    """The whole element, with its tag and length."""


def subject_name(certificate: bytes) -> str:
    """Return the name of the subject of `certificate`, which is in DER. An empty subject has an
    empty name.

    Raises ValueError if `certificate` is not in DER.
    """
    try:
        to_be_signed = next(_der_elements(next(_der_elements(certificate)).content))
        fields = list(_der_elements(to_be_signed.content))
        if fields[0].tag == _VERSION_TAG:
            del fields[0]
        _serial_number, _signature, _issuer, _validity, subject, *_ = fields
        parts = [
            "+".join(
                _format_attribute(attribute.content) for attribute in _der_elements(part.content)
            )
            for part in _der_elements(subject.content)
        ]
    except IndexError, StopIteration, ValueError:
        raise ValueError("the subject of the certificate cannot be read") from None
    return ",".join(reversed(parts))


def _format_attribute(content: bytes) -> str:
    kind, value = _der_elements(content)
    number = _format_oid(kind.content)
    keyword, encoding = _KEYWORDS_BY_OID.get(number), _TEXT_ENCODINGS_BY_TAG.get(value.tag)
    if keyword is None or encoding is None:
        return f"{keyword or number}=#{value.encoding.hex()}"
    return f"{keyword}={_escape_value(value.content.decode(encoding, 'replace'))}"


def _escape_value(value: str) -> str:
    text = _SPECIAL_CHARACTERS.sub(r"\\\g<0>", value).replace("\0", "\\00")
    inner = text.strip(" \r")
    before, _, after = text.partition(inner) if inner else (text, "", "")
    return "".join(f"\\{c}" for c in before) + inner + "".join(f"\\{c}" for c in after)


def _format_oid(content: bytes) -> str:
    """Return an OBJECT IDENTIFIER as text. Its first encoded number combines two numbers (X.690,
    8.19).
    """
    numbers, number = [], 0
    for byte in content:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    combined = numbers[0]  # 40 * first + second, where first is 0, 1 or 2
    first = min(combined // 40, 2)
    second = combined - 40 * first
    return ".".join(map(str, (first, second, *numbers[1:])))


def _der_elements(encoded: bytes) -> Iterator[_DerElement]:
    """Yield the consecutive elements in `encoded`. DER has no elements of unknown length."""
    start = 0
    while start < len(encoded):
        length, content_start = encoded[start + 1], start + 2
        if length == _LONG_LENGTH_BIT:
            raise ValueError("the length of an element is unknown")
        if length > _LONG_LENGTH_BIT:
            content_start += length - _LONG_LENGTH_BIT
            length = int.from_bytes(encoded[start + 2 : content_start], "big")
        end = content_start + length
        if end > len(encoded):
            raise ValueError("an element is incomplete")
        yield _DerElement(encoded[start], encoded[content_start:end], encoded[start:end])
        start = end
