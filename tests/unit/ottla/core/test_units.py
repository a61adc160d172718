import pytest

from ottla.core.text.units import parse_duration_ms, parse_size


@pytest.mark.parametrize(
    ("text", "size"),
    [
        ("0", 0),
        ("1000", 1000),
        ("10MB", 10_000_000),
        ("10 mb/s", 10_000_000),
        ("1.5k", 1500),
        ("1GiB", 1 << 30),
        ("1Ti", 1 << 40),
        ("64 KiB", 65536),
        ("", None),
        ("MB", None),
        ("1.5", None),
        ("1ib", None),
        ("-1", None),
        ("1 000", None),
        ("1,5MB", None),
        ("1,500 MB", None),
        ("1,048,576", 1 << 20),
        ("1,048,576 bytes", 1 << 20),
    ],
)
def test_sizes(text, size):
    assert parse_size(text) == size


@pytest.mark.parametrize(
    ("text", "duration_ms"),
    [
        ("250ms", 250),
        ("1.5s", 1500),
        ("7d", 604_800_000),
        ("7 Days", 604_800_000),
        ("1h30m", 5_400_000),
        ("1 h 30 min", 5_400_000),
        ("", None),
        ("5", None),
        ("5 parsecs", None),
        ("1h30", None),
        ("0.5ms", None),
        ("6M", None),
        ("P6M", None),
        ("P", None),
        ("P1DT30M", 88_200_000),
    ],
)
def test_durations(text, duration_ms):
    assert parse_duration_ms(text) == duration_ms
