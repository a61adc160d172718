from __future__ import annotations

import pytest

from broker.coordinators.transactions.requests import ID_PATTERN_LENGTH_MAX, compile_id_pattern
from ottla.core.errors import ErrorCode, ProtocolError


@pytest.mark.parametrize(
    ("pattern", "transactional_id", "matches"),
    [
        ("till-.*", "till-1", True),
        ("till", "till-1", False),  # the whole id
        ("(?i)TILL-[[:digit:]]+", "till-17", True),
        (r"\pL+-\d+", "Öfen-1", True),
        (r"\Qa.b\E", "a.b", True),
        (r"\Qa.b\E", "axb", False),
        ("(a|b)*(?:c+)+", "abbacc", True),  # repetitions in one another are no danger to RE2
        ("(a+)+b", "a" * 5_000, False),
        (r"\z", "", True),
    ],
)
def test_patterns_mean_what_they_mean_to_kafka(
    pattern: str, transactional_id: str, matches: bool
) -> None:
    assert bool(compile_id_pattern(pattern).fullmatch(transactional_id)) is matches


@pytest.mark.parametrize(
    "pattern",
    ["(", "*a", r"(a)\1", "(?=a)a", "(?<!a)b", "(?>a)", "a++", "a{1001}", "\\", "[b-a]"],
)
def test_what_re2_does_not_know_is_refused(pattern: str) -> None:
    with pytest.raises(ProtocolError) as refused:
        compile_id_pattern(pattern)
    assert refused.value.code is ErrorCode.INVALID_REGULAR_EXPRESSION


def test_a_pattern_has_a_length_and_an_empty_one_filters_nothing() -> None:
    assert compile_id_pattern("") is None
    assert compile_id_pattern(None) is None
    with pytest.raises(ProtocolError):
        compile_id_pattern("a" * (ID_PATTERN_LENGTH_MAX + 1))
