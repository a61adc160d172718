"""What a filter means, and how a faulty one is refused."""

import re

import pytest

from ottla.core.errors import ConfigError
from ottla.tools.search import Filter, Scan
from ottla.tools.search.json_text import PARSED_BYTES_MAX
from tests.support.client.fake_topic import FakeLog, batch, decoder, everything, record

RECORDS = [
    record(
        b'{"n": 450, "city": "New York", "at": "2026-01-31 12:00:00+00:00", "tags": ["a", "b"]}',
        b"alice",
        [("source", b"shop"), ("try", b"10")],
    ),
    record(b'{"n": "99.50", "city": null, "at": "2026-01-31T12:30:00+01:00"}', b"bob", offset=1),
    record(b'{"n": 9007199254740993, "tags": ["b"], "key": 1, "a b": "c\\\\d"}', offset=2),
    record(b'{"n": true, "notes": "and", "order": 1}', offset=3),
    record(b'{"n": NaN}', offset=4),
    record(None, b"alice", offset=5),
]


def found(**conditions):
    log = FakeLog([[batch([one]) for one in RECORDS]])
    scan = Scan(log, log.whole(), Filter(decoder({}), **conditions))
    return [one.offset for one in everything(scan)]


@pytest.mark.parametrize(
    ("text", "offsets"),
    [
        ("n > 400", [0, 2]),
        ("n<=99.5", [1]),
        ("n > 9007199254740992", [2]),
        ("n == 450.0", [0]),
        ('n = "450"', []),
        ("city = null", [1]),
        ("city != null", [0]),
        ("city != 'New York'", [1]),
        ('not city = "New York"', [1, 2, 3, 4, 5]),
        ("city CONTAINS york", [0]),
        ('city < "O"', [0]),
        ("at < 2026-01-31T12:00", [1]),
        ("at >= '2026-01-31 12:00:00.000 UTC'", [0]),
        ("at = 2026-01-31T11:30:00.000000000Z", [1]),
        ("at != 2026-01-31T12:00", [1]),
        ("at = '2026-01-31T12:00'", []),
        ("at < 2026-01-31T12:00:00.000000001Z", [0, 1]),
        ("tags[] = b", [0, 2]),
        ("tags[*] != a", [2]),
        ("tags contains A", [0]),
        ("order or city and tags", [0, 3]),
        ("(order or city)and not(tags)", [1, 3]),
        ("notes\N{NO-BREAK SPACE}= 'and'", [3]),
        ("key = 1", [2]),
        (r"""["a b"] = 'c\d'""", [2]),
        ("key() = alice", [0, 5]),
        ("key() != alice", [1]),
        ("key() = null", [2, 3, 4]),
        (r'key() = "\ud800"', []),
        ("header(try) > 9 and header('source')", [0]),
        ("key() and not contains SHOP", [1, 5]),
    ],
)
def test_a_filter_selects(text, offsets):
    assert found(expressions=[text]) == offsets


@pytest.mark.parametrize(
    ("text", "offsets"),
    [("city=New York", [0]), (r"a b == c\d", [2]), ('tags=["a", "b"]', [0]), ("not n", [])],
)
def test_where_needs_no_quotes_and_has_no_keywords(text, offsets):
    assert found(where=[text]) == offsets


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("city = New York", "character 12, 'York'"),
        ("a=1&&b=2", "'and' or 'or'"),
        ("a = and b", "a value"),
        ("a => 1", "a value"),
        ("a = “b”", "a value"),
        ("a > 1,000", "character 6"),
        ("a > 10k", "needs a number"),
        ("a > NaN", "needs a number"),
        ("(a or b", "its end"),
        ("a and", "a condition"),
        (r'a = "c\d"', "backslash"),
        ("contains ''", "not empty"),
        pytest.param("(" * 5_000, "at most 100", id="nested"),
    ],
)
def test_a_faulty_filter_is_refused_with_advice(text, error):
    with pytest.raises(ConfigError, match=re.escape(error)):
        Filter(decoder({}), expressions=[text])


def test_a_negation_does_not_select_values_that_cannot_be_read():
    wanted = Filter(decoder({}), expressions=["not (a = 1 or a = 2) or key() = k"])
    for value in (b'{"a": 1}' + b" " * PARSED_BYTES_MAX, b"\0\0\0\0\7\2"):
        assert not wanted.matches(record(value))
        assert wanted.matches(record(value, b"k"))
    assert wanted.too_large == 1
    assert wanted.decoder.warning


def test_the_sieve_rules_out_what_no_alternative_matches():
    sieve = Filter(decoder({}), expressions=["id = 17 or id = 18"]).sieve
    assert [sieve.passes(b'{"id": %d}' % n) for n in (17, 18, 19)] == [True, True, False]
