"""The parsers that read what users write."""

import contextlib
from functools import partial

from hypothesis import given, settings
from hypothesis import strategies as st

from ottla.core.errors import ConfigError
from ottla.core.text.positions import parse_partitions, parse_position
from ottla.tools.search.json_path import parse_path
from tests.support.examples import examples


@settings(max_examples=examples(300))
@given(st.text("0123456789-+:,.TZ $[]*\"'ab٣\0", max_size=30) | st.datetimes().map(str))
def test_typed_text_is_understood_or_refused_with_a_sentence(text):
    for parse in (partial(parse_position, now_ms=0), parse_path):
        with contextlib.suppress(ConfigError):
            parse(text)
    with contextlib.suppress(ConfigError):
        assert set(parse_partitions(text, "t", 100, 10)) <= set(range(100))
