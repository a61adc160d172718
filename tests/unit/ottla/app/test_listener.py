"""How listeners are declared."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any

import pytest

from ottla.app import Answer, App, Avro, Record
from ottla.core.errors import ConfigError


def double(value: int) -> int:
    return 2 * value


def declared(function, **options):
    app = App("a")
    assert app.listener("t", **options)(function) is function
    return app.listeners[0]


@pytest.mark.parametrize(
    ("function", "options", "text"),
    [
        (double, {"workers": 0}, "listener double: workers must be"),
        (double, {"batch": True}, "batch must be"),
        (double, {"batch": 5}, "annotate 'value' as a list"),
        (double, {"retry": 3}, "retry lists the seconds"),
        (double, {"retry": [float("nan")]}, "retry lists the seconds"),
        (double, {"to": "a b"}, "not a topic name"),
        (double, {"dead_letters": "t"}, "its own dead letters"),
        (double, {"queue": True, "exactly_once": True}, "choose either"),
        (lambda value, key: None, {}, "one parameter"),
        (lambda value: (yield), {}, "cannot yield"),
    ],
)
def test_a_wrong_declaration_names_the_remedy(function, options, text):
    with pytest.raises(ConfigError, match=text):
        declared(function, **options).parameter()


def test_two_listeners_of_a_topic_need_two_groups():
    app = App("a")
    app.listener("t")(double)
    app.listener("t", group="b")(double)
    with pytest.raises(ConfigError, match="only a part of the topic t"):
        app.listener("u", "t")(double)


def test_annotations_are_found_inside_lists_records_and_answers():
    class Handler:
        async def __call__(self, all: list[Record[str]]) -> list[Answer[Annotated[int, Avro()]]]:
            return []

    listener = declared(Handler(), batch=2, to="u")
    assert (listener.is_async, listener.parameter()) == (True, (str, True))
    assert listener.answer() == Annotated[int, Avro()]
    listener = declared(partial(double), to="u")
    assert (listener.is_async, listener.parameter(), listener.answer()) == (
        False,
        (int, False),
        Any,
    )
