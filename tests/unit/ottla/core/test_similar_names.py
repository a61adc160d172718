"""Suggestions for misspelt settings."""

import pytest

from ottla.core.text.similar_names import did_you_mean
from ottla.core.text.units import setting_value

KNOWN = ("retention.ms", "retention.bytes")


@pytest.mark.parametrize(
    ("typed", "meant", "value"),
    [
        ("retention.hours", "retention.ms", 24 * 3_600_000),
        ("retention.minutes", "retention.ms", 24 * 60_000),
        ("retention_days", "retention.ms", 24 * 86_400_000),
        ("retention.huors", "retention.ms", 24 * 3_600_000),
        ("retention.mb", "retention.bytes", 24_000_000),
    ],
)
def test_a_suggestion_in_another_unit_shows_a_value_that_keeps_its_meaning(
    typed: str, meant: str, value: int
) -> None:
    question = did_you_mean(typed, KNOWN) or ""
    assert question.startswith(f"did you mean {meant}? {meant} is in ")
    assert setting_value(meant, question.split()[-1]) == str(value)


def test_a_suggestion_in_the_same_unit_is_only_a_question() -> None:
    assert did_you_mean("retension.ms", KNOWN, count=2) == "did you mean retention.ms?"
    assert did_you_mean("colour", KNOWN) is None
