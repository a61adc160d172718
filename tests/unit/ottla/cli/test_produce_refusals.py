"""A line that the topic refuses leaves no hole in an import, and the error names the lines."""

from __future__ import annotations

import json
import random
import re
from pathlib import Path
from typing import Any

import pytest

from ottla.core.errors import ErrorCode
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.produce_response import PartitionProduceResponse
from ottla.record.batch import iter_records, read_header
from tests.support.client.command_line import CommandLine

LIMIT = {"max.message.bytes": "2000"}
LARGE = {"value": "x" * 3000}
COPIED = {"topic": "far", "partition": 0, "offset": 0}
FUTURE = {"timestamp": 2**60}
AFTER = {"message.timestamp.after.max.ms": "3600000"}


@pytest.fixture(autouse=True)
def topic(ottla: CommandLine) -> None:
    ottla.kafka.create("t", 3)


def lines(count: int, number: int, change: dict[str, Any], **common: Any) -> bytes:
    """Return records whose keys are their line numbers. One of them has the `change`."""
    records = [{"key": str(n), "value": "v"} | common for n in range(1, count + 1)]
    records[number - 1] |= change
    return "".join(json.dumps(record) + "\n" for record in records).encode()


def stored(ottla: CommandLine) -> list[list[int]]:
    """Return the line numbers in each partition, without transaction markers."""
    keys = [[record.key or b"" for record in log.records()] for log in ottla.kafka.topics["t"]]
    return [[int(key) for key in partition if key.isdigit()] for partition in keys]


@pytest.fixture
def refusing_broker(ottla: CommandLine, monkeypatch: pytest.MonkeyPatch) -> None:
    """The broker refuses each batch with the value "bad", for a rule that no setting shows."""
    produce = ottla.kafka._produce_partition

    def refuse(topic: str, data: Any, *rest: Any) -> Any:
        records = iter_records(data.records, 0, read_header(data.records))
        if any(record.value == b"bad" for record in records):
            return PartitionProduceResponse(index=data.index, error_code=ErrorCode.INVALID_RECORD)
        return produce(topic, data, *rest)

    monkeypatch.setattr(ottla.kafka, "_produce_partition", refuse)


@pytest.mark.parametrize(
    ("settings", "change", "reason"),
    [
        ({"cleanup.policy": "compact"}, {"key": None}, "has no key"),
        (AFTER, FUTURE, "further in the future"),
        ({"message.timestamp.before.max.ms": "0"}, {"timestamp": 0}, "is older"),
        (LIMIT, LARGE, "it fits with --compression zstd"),
        (LIMIT, {"headers": [{"name": "h", **LARGE}]}, "max.message.bytes"),
        (LIMIT, COPIED | {"value": random.Random(1).randbytes(3000).hex()}, "max.message.bytes"),
        (LIMIT | {"compression.type": "uncompressed"}, COPIED | LARGE, "max.message.bytes"),
    ],
)
def test_a_file_that_breaks_a_rule_of_the_topic_is_not_sent(
    ottla: CommandLine, tmp_path: Path, settings: dict[str, str], change: Any, reason: str
) -> None:
    ottla.kafka.topic_configs["t"] = settings
    (tmp_path / "file").write_bytes(lines(9, 5, change))
    done = ottla("produce", "t", "--records", "--file", str(tmp_path / "file"))
    assert re.search(f"line 5 .*{reason}.*; nothing was sent", done.errors)
    assert not ottla.kafka.requests(ApiKey.PRODUCE)


def test_a_pipe_ends_before_a_line_that_breaks_a_rule(ottla: CommandLine) -> None:
    ottla.kafka.topic_configs["t"] = AFTER
    done = ottla("produce", "t", "--records", "-p", "0", stdin=lines(9, 5, FUTURE))
    assert "the 4 lines before it were sent" in done.errors
    assert stored(ottla)[0] == [1, 2, 3, 4]


@pytest.mark.parametrize(
    ("settings", "change", "options"),
    [
        (AFTER | {"message.timestamp.type": "LogAppendTime"}, FUTURE, []),
        ({"message.timestamp.before.max.ms": "0"}, {"timestamp": -1}, []),
        (LIMIT, {"value": "x" * 1900}, []),
        (LIMIT, LARGE, ["--compression", "gzip"]),
        (LIMIT, COPIED | LARGE, []),
        (LIMIT, COPIED | LARGE, ["--repartition"]),
        ({}, COPIED | LARGE, ["--transactional-id", "copy"]),
    ],
)
def test_a_record_that_the_topic_can_accept_is_sent(
    ottla: CommandLine, settings: dict[str, str], change: Any, options: list[str]
) -> None:
    ottla.kafka.topic_configs["t"], ottla.kafka.max_batch_bytes = settings, 2000
    done = ottla("produce", "t", "--records", *options, stdin=lines(9, 5, change))
    assert done.text.startswith("9 records sent"), done.errors
    assert all(numbers == sorted(numbers) for numbers in stored(ottla))


@pytest.mark.usefixtures("refusing_broker")
def test_a_partition_ends_exactly_before_the_line_that_the_broker_refuses(
    ottla: CommandLine,
) -> None:
    data = lines(400, 150, {"value": "bad"}, value="v" * 5000)
    done = ottla("produce", "t", "--records", "-p", "0", stdin=data)
    assert stored(ottla)[0] == [*range(1, 150)]
    assert done.errors.startswith("error: line 150 was not delivered: ")
    assert done.errors.endswith("149 records are stored; not stored: everything from line 150 on\n")


@pytest.mark.usefixtures("refusing_broker")
def test_the_error_names_exactly_the_lines_that_no_partition_has(ottla: CommandLine) -> None:
    done = ottla("produce", "t", "--records", stdin=lines(60, 20, {"value": "bad"}))
    listed, _, rest = done.errors.partition("not stored: ")[2].partition("everything from line ")
    named = {*range(int(rest.split()[0]), 61)} if rest else set()
    for first, last in re.findall(r"(\d+)(?:-(\d+))?", listed):
        named |= {*range(int(first), int(last or first) + 1)}
    assert min(named) == 20
    assert named == {*range(1, 61)}.difference(*stored(ottla))


@pytest.mark.usefixtures("refusing_broker")
def test_a_transaction_names_the_refused_line(ottla: CommandLine) -> None:
    data = lines(60, 20, {"value": "bad"})
    done = ottla("produce", "t", "--records", "--transactional-id", "x", stdin=data)
    assert re.match("error: line 20 was not delivered: .*; the transaction is aborted", done.errors)
    assert ottla.kafka.transactions["x"].state == "CompleteAbort"


def test_lines_without_a_confirmation_are_not_called_missing(ottla: CommandLine) -> None:
    ottla.kafka.errors[ApiKey.PRODUCE] += [ErrorCode.REQUEST_TIMED_OUT] * 10_000
    done = ottla("produce", "t", "-p", "0", stdin=b"a\nb\n")
    assert done.errors.endswith("0 records are stored; perhaps stored: lines 1-2\n")
