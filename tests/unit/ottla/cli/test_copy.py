"""`ottla consume --json | ottla produce --json` copies a topic exactly."""

from __future__ import annotations

import json

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from ottla.record.build import build_batch
from tests.support.client.command_line import CommandLine
from tests.support.client.fake_kafka import FakeKafka

AWKWARD = '\n\r\t \x00\x1b\x7f\x85\x9b\u2028\u202e\ufeff\\"{}é😀'
texts = st.text(max_size=6) | st.text(AWKWARD, max_size=6)
data = st.none() | st.binary(max_size=12) | texts.map(str.encode) | st.just(b"null")
headers = st.lists(st.tuples(st.just("h") | texts, data), max_size=3)
fields = st.tuples(data, data, headers, st.integers(-1, 2**62))
topics = st.lists(st.lists(fields, max_size=5), min_size=1, max_size=3)


def contents(ottla, topic):
    return [
        [(one.key, one.value, list(one.headers), one.timestamp) for one in partition.records()]
        for partition in ottla.kafka.topics[topic]
    ]


def fill(ottla, topic, partitions):
    ottla.kafka.create(topic, len(partitions))
    for index, records in enumerate(partitions):
        if records:
            ottla.kafka.append(topic, index, build_batch(records))


def line(partition=0, **more):
    record = {"topic": "far", "partition": partition, "offset": 0, "value": "v", "headers": []}
    return json.dumps(record | more).encode() + b"\n"


@pytest.mark.slow
@settings(max_examples=40, deadline=None, derandomize=True, database=None)
@given(topics)
@example([[], [(None, None, [("h", None), ("h", b""), ("", b"\xff")], 0), (b"", b"", [], -1)], []])
def test_a_copy_has_the_same_records_in_the_same_partitions(partitions):
    with pytest.MonkeyPatch.context() as monkeypatch:
        ottla = CommandLine(FakeKafka(), monkeypatch)
        fill(ottla, "a", partitions)
        printed = ottla("consume", "a", "--to-end", "--json")
        count = sum(map(len, partitions))
        assert len(printed.text.splitlines()) == count
        assert not set(printed.text) & set("\x1b\x7f\x9b\u202e")
        done = ottla("produce", "b", "--json", stdin=printed.output)
        assert (done.code, done.json["records"]) == (0, count), done.errors
        assert count == 0 or contents(ottla, "b") == partitions


def test_a_new_topic_grows_to_the_partitions_of_another_cluster(ottla):
    ottla.kafka.auto_create = True
    done = ottla("produce", "b", "--json", stdin=b" \n" + line(0) + line(6) + line(4))
    assert (
        done.errors
        == "Skipped 1 empty line.\nCreated topic b with 7 partitions, as the records need.\n"
    )
    assert [len(one) for one in contents(ottla, "b")] == [1, 0, 0, 0, 1, 0, 1]


def test_nothing_is_copied_into_a_topic_with_too_few_partitions(ottla, tmp_path):
    fill(ottla, "a", [[], [], []])
    fill(ottla, "b", [[]])
    (path := tmp_path / "export").write_bytes(line(0) + line(2))
    piped = line(0, topic="a") + line(2, topic="a")
    for done in (
        ottla("produce", "b", "--json", "--file", str(path)),
        ottla("produce", "b", "--json", stdin=piped),
    ):
        assert done.code == 1
        assert "need 3 partitions" in done.errors
        assert "--repartition" in done.errors
    assert contents(ottla, "b") == [[]]
    assert ottla("produce", "b", "--json", "--repartition", stdin=piped).json["records"] == 2


@pytest.mark.parametrize(
    ("configs", "warning"),
    [
        ({"retention.ms": "1000", "cleanup.policy": "delete"}, "older than retention.ms"),
        ({"message.timestamp.type": "LogAppendTime"}, "replaces the records' timestamps"),
    ],
)
def test_a_topic_that_will_not_keep_the_copy_is_reported(ottla, configs, warning):
    fill(ottla, "b", [[]])
    ottla("config", "set", *(f"{name}={value}" for name, value in configs.items()), "--topic", "b")
    done = ottla("produce", "b", "--json", stdin=line(timestamp=5) * 2)
    assert done.errors.count(warning) == 1


def test_old_records_cause_no_warning_if_retention_counts_from_their_arrival(ottla):
    fill(ottla, "b", [[]])
    configs = "retention.ms=1000", "cleanup.policy=delete", "ottla.retention.basis=arrival"
    ottla("config", "set", *configs, "--topic", "b")
    assert "warning" not in ottla("produce", "b", "--json", stdin=line(timestamp=5)).errors


@pytest.mark.parametrize(
    ("value", "warns"),
    [
        (b'{"id": 1}', False),
        (b'{"sensor": "a", "value": 3, "headers": []}', False),
        (b'{"key": "a", "value": "b"}', True),
    ],
)
def test_json_that_may_be_a_value_stays_a_value(ottla, value, warns):
    fill(ottla, "b", [[]])
    done = ottla("produce", "b", "--json", stdin=value)
    assert ottla.kafka.topics["b"][0].values() == [value]
    assert ("add --records" in done.errors) == warns


def test_records_stay_values_without_json_or_with_lines(ottla):
    fill(ottla, "b", [[]])
    assert "add --records" in ottla("produce", "b", stdin=line()).errors
    assert ottla("produce", "b", "--json", "--lines", stdin=line()).errors == ""
    assert ottla.kafka.topics["b"][0].values() == [line().strip()] * 2


def test_records_below_a_comment_are_reported(ottla):
    fill(ottla, "b", [[]])
    done = ottla("produce", "b", "--json", stdin=b"// exported\n" + line() * 2)
    assert done.errors.count("looks like a record") == 1


def test_records_that_are_written_by_hand(ottla):
    fill(ottla, "b", [[]])
    typed = b' {"key": "a", "value_json": {"n": 1.10, "s": "}"} }\n \n{"key": "a", "value": null}\n'
    assert ottla("produce", "b", "--records", "-H", "by=me", stdin=typed).code == 0
    assert [one[:3] for one in contents(ottla, "b")[0]] == [
        (b"a", b'{"n": 1.10, "s": "}"}', [("by", b"me")]),
        (b"a", None, [("by", b"me")]),
    ]


@pytest.mark.parametrize(
    ("bad", "reason"),
    [
        (line()[:-9], "is not JSON"),
        (b"[" * 100_000 + b"1", "JSON"),
        (b"{", "several lines"),
        (b"[1]", "not a JSON object"),
        (b'{"key": "a"}', "tombstone"),
        (b'{"kye": "a", "value": "b"}', "unknown field 'kye'"),
        (b'{"value": {"a": 1}}', "value_json"),
        (b'{"value": "\\ud800"}', "surrogate"),
        (b'{"value_base64": "a b"}', "not base64"),
        (line(key="a", key_base64=""), "both key and key_base64"),
        (line(headers={"a": "b"}), "headers"),
        (line(headers=[{"value": "b"}]), "header name"),
        (line(partition=True), "partition"),
        (line(timestamp="2026-01-31"), "milliseconds since 1970"),
    ],
    ids=lambda one: one if isinstance(one, str) else "",
)
def test_a_line_that_is_no_record_stops_the_file(ottla, tmp_path, bad, reason):
    fill(ottla, "b", [[]])
    (path := tmp_path / "export").write_bytes(line() + bad)
    done = ottla("produce", "b", "--json", "--file", str(path))
    assert done.code == 1
    assert f"{path}, line 2 " in done.errors
    assert reason in done.errors
    assert contents(ottla, "b") == [[]]
