"""Maps the distinguished name in a client's certificate to a principal, by the rules in
`ssl.principal.mapping.rules` (KIP-371).
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any, Final

lazy from cryptography import x509

from broker.api.security.distinguished_name import subject_name
from controller.decisions.expressions import compile_regex

_RULE_PATTERN: Final = re.compile(
    r"DEFAULT|RULE:(?P<pattern>(?:\\.|[^\\/])*)/(?P<replacement>(?:\\.|[^\\/])*)/(?P<case>[LU]?)",
    re.DOTALL,
)
_SEPARATORS_PATTERN: Final = re.compile(r"[\s,]*")
_RULE_END_PATTERN: Final = re.compile(r"\s*(?:,|\Z)")
_NEXT_RULE_PATTERN: Final = re.compile(r"\s*,\s*(?=RULE:|DEFAULT)|\s*\Z")
_REPLACEMENT_PART_PATTERN: Final = re.compile(
    r"\\(?P<literal>.)|\$(?P<group>[0-9]+)|(?P<text>[^\\$]+)|\$", re.DOTALL
)


@dataclass(frozen=True, slots=True)
class _Rule:
    pattern: Any
    replacement: tuple[str | int, ...]
    """The parts of the replacement: literal text, and the numbers of groups."""
    case: str

    def apply(self, name: str) -> str | None:
        match = self.pattern.fullmatch(name)
        if match is None:
            return None
        result = "".join(
            part if isinstance(part, str) else match.group(part) or "" for part in self.replacement
        )
        return {"L": result.lower(), "U": result.upper()}.get(self.case, result)


class PrincipalRules:
    """The parsed rules of a listener.

        RULE:pattern/replacement/[LU], …, DEFAULT

    The first rule whose pattern matches the whole name decides. In its replacement, ``$1`` is the
    first group of the pattern, and ``$0`` the whole name. ``L`` and ``U`` change the result to
    lower and upper case. DEFAULT keeps the name. A backslash makes the next character of a
    replacement literal, and allows a slash in a pattern. Commas separate rules only outside the
    slashes.

    The name of a certificate without a subject is empty. DEFAULT makes its user ``User:``, as in
    Kafka, and ``RULE:^$/nobody/`` gives all such clients another name. As in Java, such a
    certificate is only valid if its subjectAltName is critical, or if it has no extensions (RFC
    5280, 4.1.2.6).

    Two things differ from Kafka. Patterns are RE2's, because Java's can take exponential time. And
    the replacement is applied once, to the whole name. Kafka applies it to each match within the
    name, so that ``RULE:.*/guest/`` produces ``guestguest`` there. A pattern between ``^`` and
    ``$`` gives the same result in both.

    Raises ValueError, which names the rule, if `text` has a wrong rule.
    """

    __slots__ = ("_rules",)

    def __init__(self, text: str) -> None:
        self._rules = _parse_rules(text)

    def principal(self, certificate: bytes) -> str:
        """Return the principal of a client with this certificate, which is in DER and verified.

        Raises ValueError, which says why, if the client must be refused.
        """
        name = subject_name(certificate)
        if not name:
            _check_empty_subject_allowed(certificate)
        user = self.user(name)
        if user is None:
            raise ValueError(f"no rule of ssl.principal.mapping.rules matches {name!r}")
        return f"User:{user}"

    def user(self, name: str) -> str | None:
        """Return the user whose certificate has this distinguished name, or None if no rule matches
        it.
        """
        for rule in self._rules:
            user = name if rule is None else rule.apply(name)
            if user is not None:
                return user
        return None


def _check_empty_subject_allowed(certificate: bytes) -> None:
    """Raise ValueError if a certificate may not have an empty subject."""
    extensions = x509.load_der_x509_certificate(certificate).extensions
    if len(extensions) and not any(
        extension.critical and isinstance(extension.value, x509.SubjectAlternativeName)
        for extension in extensions
    ):
        raise ValueError(
            "the certificate has no subject, and so its subjectAltName must be critical"
        )


def _parse_rules(text: str) -> tuple[_Rule | None, ...]:
    """Parse the rules, and return them in their order. DEFAULT is returned as None."""
    rules: list[_Rule | None] = []
    position = _match_end(_SEPARATORS_PATTERN.match(text))
    while position < len(text):
        match = _RULE_PATTERN.match(text, position)
        if match is None or _RULE_END_PATTERN.match(text, match.end()) is None:
            following = _NEXT_RULE_PATTERN.search(text, position)
            wrong = text[position : following.start() if following else None]
            raise ValueError(
                f"'{wrong}' is not a rule; write DEFAULT or RULE:pattern/replacement/, and L or U "
                "after the last slash for lower or upper case"
            )
        try:
            rules.append(None if match[0] == "DEFAULT" else _compile_rule(**match.groupdict()))
        except ValueError as error:
            raise ValueError(f"'{match[0]}' is wrong: {error}") from None
        position = _match_end(_SEPARATORS_PATTERN.match(text, match.end()))
    if not rules:
        raise ValueError("there is no rule; write DEFAULT to keep the names of certificates")
    return tuple(rules)


def _match_end(match: re.Match[str] | None) -> int:
    assert match is not None  # the expression also matches the empty string
    return match.end()


def _compile_rule(pattern: str, replacement: str, case: str) -> _Rule:
    compiled = compile_regex(pattern)
    parts: list[str | int] = []
    for part in _REPLACEMENT_PART_PATTERN.finditer(replacement):
        if part["group"]:
            parts += _parse_group_reference(part["group"], compiled.groups)
        elif part[0] == "$":
            raise ValueError(r"a group's number must follow $ in the replacement; \$ is a dollar")
        else:
            parts.append(part["literal"] or part["text"])
    return _Rule(compiled, tuple(parts), case)


def _parse_group_reference(digits: str, groups: int) -> tuple[int, str]:
    """Return the group that `digits` name, and the digits that follow it as text.

    As in Java, ``$12`` is the first group and a 2 if there are fewer than 12 groups.
    """
    for length in range(len(digits), 0, -1):
        if int(digits[:length]) <= groups:
            return int(digits[:length]), digits[length:]
    raise ValueError(f"the pattern has no group ${digits}; \\$ is a dollar")


DEFAULT_RULES: Final = PrincipalRules("DEFAULT")
