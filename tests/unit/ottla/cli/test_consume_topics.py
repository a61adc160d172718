from __future__ import annotations

import json
from typing import Any

import pytest

from ottla.client.consumer import Consumer
from ottla.record.build import build_batch
from tests.support.client.command_line import CommandLine, run_in_process


def fill(ottla: CommandLine, topic: str, *values: bytes) -> None:
    ottla.kafka.create(topic, 1)
    ottla.kafka.append(topic, 0, build_batch([(b"k", value, (), 7) for value in values]))


@pytest.fixture(autouse=True)
def topics(ottla: CommandLine) -> None:
    fill(ottla, "shop-a", b"a1", b"a2")
    fill(ottla, "shop-b", b"b1", b"b2")
    fill(ottla, "old-shop-c", b"c1")


@pytest.mark.parametrize("names", [["shop-a", "shop-b", "shop-a"], ["--pattern", "shop-.*"]])
@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--to-end", "a1 a2 b1 b2"),
        ("--from-beginning --timeout 1", "a1 a2 b1 b2"),
        ("--group readers --to-end", "a1 a2 b1 b2"),
        ("--to-end -n 3", "a1 a2 b1"),
        ("--last 1", "a2 b2"),
        ("-p 0 -o 1 --timeout 1", "a2 b2"),
        ("--to-end --contains b2", "b2"),
        ("--from-beginning --contains 1 --timeout 1", "a1 b1"),
    ],
)
def test_each_way_of_reading_takes_several_topics(ottla, names, options, expected) -> None:
    done = ottla("consume", *names, *options.split())
    assert (done.code, done.errors) == (0, "")
    assert sorted(done.lines) == expected.split()


def test_a_pattern_skips_internal_topics(ottla: CommandLine) -> None:
    fill(ottla, "__consumer_offsets", b"internal")
    assert ottla("consume", "--pattern", ".*", "-e").lines == ["c1", "a1", "a2", "b1", "b2"]


@pytest.mark.parametrize("group", [[], ["--group", "readers"]])
def test_a_pattern_finds_a_topic_that_is_created_later(ottla, monkeypatch, group) -> None:
    poll, polls = Consumer.poll, []

    def creating_poll(consumer: Consumer, *arguments: Any) -> Any:
        polls.append(1)
        if len(polls) == 2:
            fill(ottla, "shop-new", b"n1")
        return poll(consumer, *arguments)

    monkeypatch.setattr(Consumer, "poll", creating_poll)
    done = ottla("consume", "--pattern", "shop-.*", "--from-beginning", "--timeout", "20", *group)
    assert sorted(done.lines) == ["a1", "a2", "b1", "b2", "n1"]


@pytest.mark.parametrize(
    ("arguments", "code", "words"),
    [
        ("--pattern shop", 1, "no topic matches 'shop'"),
        ("--pattern *shop", 2, "no regular expression"),
        ("shop-a missing", 1, "'missing' does not exist"),
        ("shop-a shop-b --from 0:1", 2, "only one topic"),
        ("shop-a --key shop-b", 2, "--with-key"),
        ("shop-a -f json", 2, "--follow"),
        ("", 2, "name a topic"),
        ("shop-a --format %z", 2, "'%z' is no placeholder"),
        ("shop-a --format 100%", 2, "'%' is no placeholder"),
        ("shop-a --format {{.Key}}", 2, "no placeholder"),
        ("shop-a --format %d{go[2006]}", 2, "not supported"),
        ("shop-a --format %s --json", 2, "exclude each other"),
    ],
)
def test_a_mistake_is_explained_before_any_record(ottla, arguments, code, words) -> None:
    done = ottla("consume", *arguments.split(), "--to-end")
    assert (done.code, done.output) == (code, b"")
    assert words in done.errors


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("%s", b"%k\\n\r\n\xff"),
        (r"%t[%p]@%o %T %d\n", b"odd[0]@0 7 7\n"),
        (r"%k|%K|%S|%V|%R", b"|-1|7|7|\0\0\0\7"),
        (r"{\"o\":%o}\q\033\65\%o", b'{"o":0}q\x1bA\\0'),
        (r"%H %h", b"2 a=1,b=NULL"),
        (r"%v{hex} %s{base64}", b"256b5c6e0d0aff JWtcbg0K/w=="),
        (r'{"o":%o}\t100%%s\x00\xff\\nä', b'{"o":0}\t100%s\0\xff\\n\xc3\xa4'),
    ],
)
def test_a_format_prints_exactly_its_fields(ottla: CommandLine, text: str, expected: bytes) -> None:
    ottla.kafka.create("odd", 1)
    record = (None, b"%k\\n\r\n\xff", [("a", b"1"), ("b", None)], 7)
    ottla.kafka.append("odd", 0, build_batch([record]))
    assert ottla("consume", "odd", "-e", "--format", text).output == expected


def test_a_format_on_a_terminal_escapes_the_record_and_ends_the_line(ottla: CommandLine) -> None:
    fill(ottla, "odd", b"\x1b[2J\n", b"next")
    done = run_in_process("consume", "odd", "-e", "--format", "%k %s", is_terminal=True)
    assert done.text == "k \\x1b[2J\\n\nk next\n"


def test_the_format_json_is_json(ottla: CommandLine) -> None:
    done = ottla("consume", "old-shop-c", "-e", "--format", "json")
    assert json.loads(done.output)["value"] == "c1"
