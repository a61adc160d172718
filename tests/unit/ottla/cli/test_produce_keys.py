"""`ottla produce` keeps each key of a compacted topic in the partition that has it."""

from __future__ import annotations

import json
import zlib
from typing import Any

import pytest

from ottla.core.errors import ErrorCode
from ottla.core.hashing import partition_for_key
from ottla.protocol.api import ApiKey
from ottla.record.build import build_batch
from tests.support.client.command_line import CommandLine

PARTITIONS = 6
HASHED = partition_for_key(b"alice", PARTITIONS)
FIRST, SECOND = (HASHED + 1) % PARTITIONS, (HASHED + 2) % PARTITIONS
DELETE = ("produce", "t", "--key", "alice", "--tombstone")
UPDATE = ("produce", "t", "--key", "alice")


@pytest.fixture(autouse=True, params=["compact", "compact,delete"])
def topic(ottla: CommandLine, request: pytest.FixtureRequest) -> None:
    ottla.kafka.create("t", PARTITIONS)
    ottla.kafka.topic_configs["t"] = {"cleanup.policy": request.param}


def store(ottla: CommandLine, index: int, key: bytes, value: bytes | None, **batch: Any) -> None:
    ottla.kafka.append("t", index, build_batch([(key, value, (), 5)], **batch))


def histories(ottla: CommandLine, key: bytes = b"alice") -> dict[int, list[bytes | None]]:
    return {
        index: values
        for index, partition in enumerate(ottla.kafka.topics["t"])
        if (values := [record.value for record in partition.records() if record.key == key])
    }


def deny_reading(ottla: CommandLine) -> None:
    ottla.kafka.errors[ApiKey.FETCH] += [ErrorCode.TOPIC_AUTHORIZATION_FAILED]


def test_a_tombstone_reaches_each_partition_that_has_its_key(ottla: CommandLine) -> None:
    store(ottla, FIRST, b"alice", b"1")
    store(ottla, SECOND, b"alice", b"2")
    store(ottla, HASHED, b"malice", b"alice")
    done = ottla(*DELETE)
    assert histories(ottla) == {FIRST: [b"1", None], SECOND: [b"2", None]}
    assert "several partitions" in done.errors


def test_a_key_in_an_open_transaction_is_found(ottla: CommandLine) -> None:
    producer = {"producer_id": 7, "producer_epoch": 0, "base_sequence": 0}
    store(ottla, FIRST, b"alice", b"1", transactional=True, **producer)
    assert ottla(*DELETE).code == 0
    assert histories(ottla) == {FIRST: [b"1", None]}


def test_a_value_follows_the_history_that_is_not_deleted(ottla: CommandLine) -> None:
    store(ottla, HASHED, b"alice", None)
    store(ottla, FIRST, b"alice", b"1")
    assert ottla(*UPDATE, stdin=b"2\n").errors == ""
    assert histories(ottla) == {HASHED: [None], FIRST: [b"1", b"2"]}


def test_a_value_is_refused_until_a_key_has_one_history(ottla: CommandLine) -> None:
    store(ottla, HASHED, b"alice", b"1")
    store(ottla, FIRST, b"alice", b"2")
    done = ottla(*UPDATE, stdin=b"3\n")
    assert done.code == 1
    assert "the key has values in partitions" in done.errors
    assert ottla("produce", "t", "-K", ":", "--tombstone", stdin=b"alice:\nalice:4\n").code == 0
    assert histories(ottla) == {HASHED: [b"1", None, b"4"], FIRST: [b"2", None]}


def test_many_keys_need_one_search_and_new_keys_use_the_topics_hash(ottla: CommandLine) -> None:
    keys = [b"key-%d" % number for number in range(60)]
    for key in keys[:30]:
        store(ottla, zlib.crc32(key) % PARTITIONS, key, b"old")
    assert ottla("produce", "t", "-K", ":", stdin=b":new\n".join([*keys, b""])).code == 0
    for key in keys:
        assert [*histories(ottla, key)] == [zlib.crc32(key) % PARTITIONS]
    assert len(ottla.kafka.requests(ApiKey.FETCH)) <= 2 * PARTITIONS


@pytest.mark.parametrize(
    "choice", [("--partition", str(HASHED)), ("--partitioner", "murmur2_random")]
)
def test_a_chosen_partition_skips_the_search(ottla: CommandLine, choice: tuple[str, str]) -> None:
    store(ottla, FIRST, b"alice", b"1")
    assert ottla(*DELETE, *choice).code == 0
    assert histories(ottla) == {FIRST: [b"1"], HASHED: [None]}
    assert not ottla.kafka.requests(ApiKey.FETCH)


def test_a_tombstone_is_refused_without_the_right_to_read(ottla: CommandLine) -> None:
    store(ottla, FIRST, b"alice", b"1")
    deny_reading(ottla)
    done = ottla(*DELETE)
    assert done.code != 0
    assert "you may not read topic 't'" in done.errors
    assert histories(ottla) == {FIRST: [b"1"]}


def test_values_are_sent_with_one_warning_without_the_right_to_read(ottla: CommandLine) -> None:
    store(ottla, FIRST, b"alice", b"1")
    deny_reading(ottla)
    done = ottla(*UPDATE, stdin=b"2\n3\n")
    assert done.errors.count("warning: you may not read topic 't'") == 1
    assert histories(ottla) == {FIRST: [b"1"], HASHED: [b"2", b"3"]}


def test_a_copied_record_does_not_start_a_second_history(ottla: CommandLine) -> None:
    store(ottla, FIRST, b"alice", b"1")
    line = json.dumps({"key": "alice", "value": "2", "partition": SECOND}).encode()
    assert "--repartition" in ottla("produce", "t", "--records", stdin=line).errors
    assert ottla("produce", "t", "--records", "--repartition", stdin=line).code == 0
    assert histories(ottla) == {FIRST: [b"1", b"2"]}


def test_a_repeated_tombstone_for_an_absent_key_is_reported_again(ottla: CommandLine) -> None:
    for _ in range(2):
        assert "key is not in topic 't'" in ottla(*DELETE).errors


def test_a_tombstone_that_erases_nothing_is_reported(ottla: CommandLine) -> None:
    assert "key is not in topic 't'" in ottla(*DELETE).errors
    ottla.kafka.topic_configs["t"] = {"cleanup.policy": "delete"}
    for choice in ((), ("--partition", "0")):
        assert "not compacted, so a tombstone erases nothing" in ottla(*DELETE, *choice).errors
    assert not ottla.kafka.requests(ApiKey.FETCH)
