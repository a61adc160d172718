"""Limits are shown without rounding."""

import pytest

from ottla.core.text.units import exact_bytes_text, parse_size


@pytest.mark.parametrize(
    ("size", "text"),
    [
        (1_048_576, "1 MiB"),
        (999_999.0, "999,999 B"),
        (1_000_000, "1.0 MB"),
        (1_500_000.0, "1.5 MB"),
        (1_234_000, "1234 kB"),
        (0, "0 B"),
    ],
)
def test_a_limit_reads_back_as_the_same_number(size, text):
    assert exact_bytes_text(size) == text
    assert parse_size(text) == size


def test_a_fraction_of_a_byte_is_kept():
    assert exact_bytes_text(0.5) == "0.5 B"
