"""Topics that demand a schema, with a registry that learns of changes only when it catches up."""

import asyncio
import json
import random
from collections.abc import Coroutine
from functools import partial

import pytest

from broker.api.security.session import client_log_label
from broker.schemas import validation_records, validation_worker
from broker.schemas.refusal_log import WARNINGS_PER_MINUTE_MAX, RefusalLog
from broker.schemas.validation import SchemaValidator
from broker.schemas.validation_pattern import compile_same_id_pattern, match_schema_ids
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.record.batch import HEADER_SIZE
from ottla.record.build import build_batch
from ottla.record.compression import Compression
from ottla.schemas.state import Content, Reference, RegistryState, Version
from ottla.schemas.wire import KEY_HEADER, VALUE_HEADER, frame, unframe
from storage.config import LogConfig
from storage.process.slicing import PAUSING_PACE, WorkTooLong, start

NOW = 1_700_000_000_000
ID = {"ottla.value.schema.validation": "id"}
FULL = {"ottla.value.schema.validation": "full"}
ORDER = Content(
    "AVRO",
    '{"type":"record","name":"Order","namespace":"shop","fields":[{"name":"a","type":"string"}]}',
)
GOOD = frame(1, b"\2x")
RUNS = {part: compile_same_id_pattern(part) for part in ("key", "value")}


class Registry:
    def __init__(self):
        self.state, self.unread, self.error, self.catch_ups = RegistryState(), [], None, 0

    def register(self, subject, schema_id, content=ORDER, *, deleted=False):
        guid = f"00000000-0000-0000-0000-{schema_id:012}"
        version = Version(subject, schema_id, schema_id, guid, content, deleted)
        self.unread += self.state.version_records(version)
        return guid

    def follow(self):
        while self.unread:
            assert self.state.replay(0, *self.unread.pop(0)) is None

    async def catch_up(self):
        self.catch_ups += 1
        await asyncio.sleep(0)
        if self.error:
            raise self.error
        self.follow()


@pytest.fixture
def registry():
    registry = Registry()
    registry.guid = registry.register("orders-value", 1)
    return registry


@pytest.fixture
def validator(registry):
    validator = SchemaValidator(registry)
    validator._id_patterns = RUNS.copy()
    yield validator
    validator.worker.close()


def batch_of(*records, codec=Compression.NONE):
    """Each record is a value, or a key, a value and headers."""
    rows = [(*(one if isinstance(one, tuple) else (None, one, ())), NOW) for one in records]
    return memoryview(bytearray(build_batch(rows, compression=codec)))


def refusal(validator, settings, batch):
    """The error for a batch of the topic orders, or None."""
    config = LogConfig.from_topic_configs(settings)

    async def main():
        found = start(partial(validator.prepare, "orders", batch, None, config, NOW, PAUSING_PACE))
        return await found if isinstance(found, Coroutine) else found

    outcome = asyncio.run(main()).outcome
    return outcome if isinstance(outcome, ProtocolError) else None


@pytest.mark.parametrize("codec", Compression)
@pytest.mark.parametrize("settings", [ID, {"confluent.value.schema.validation": "true"}])
def test_each_record_without_a_schema_of_the_subject_is_named(registry, validator, codec, settings):
    registry.register("secret-value", 2)
    registry.register("orders-value", 3, deleted=True)
    values = (GOOD, b'{"a":"x"}', None, frame(2), frame(3), frame(4), b"", b"\0\0\0\1")
    error = refusal(validator, settings, batch_of(*values, codec=codec))
    assert error.code is ErrorCode.INVALID_RECORD
    assert "6 of 8 records" in error.message
    faults = dict(error.record_errors)
    assert [*faults] == [1, 3, 4, 5, 6, 7]
    assert "names no schema" in faults[1]
    assert "schema 2, which is not registered for the subject 'orders-value'" in faults[3]
    assert "schema 3, which is deleted from" in faults[4]
    assert "secret" not in str(faults)
    assert refusal(validator, settings, batch_of(GOOD, None, codec=codec)) is None


@pytest.mark.parametrize("values", [(None, GOOD), (None, None), (None, None, GOOD, None)])
def test_a_batch_may_begin_with_a_tombstone(validator, values):
    assert refusal(validator, ID, batch_of(*values)) is None
    assert refusal(validator, ID, batch_of(*values, b"plain")).code is ErrorCode.INVALID_RECORD


def test_a_header_takes_precedence_over_the_first_bytes(registry, validator):
    in_header = (None, b"plain", [(VALUE_HEADER, frame(registry.guid))])
    assert refusal(validator, ID, batch_of(in_header, frame(registry.guid))) is None
    assert refusal(validator, ID, batch_of((None, GOOD, [(VALUE_HEADER, frame(9))])))
    assert refusal(validator, ID, batch_of((None, b"plain", [(KEY_HEADER, frame(1))])))


def test_keys_have_a_subject_of_their_own(registry, validator):
    registry.register("orders-key", 2)
    both = {**ID, "confluent.key.schema.validation": "true"}
    assert refusal(validator, both, batch_of((frame(2), GOOD, ()), GOOD)) is None
    assert "'orders-key'" in refusal(validator, both, batch_of((GOOD, GOOD, ()))).message


def test_only_a_batch_whose_ids_were_accepted_before_is_accepted_at_once(registry, validator):
    def at_once(*records, settings=ID, **options):
        config = LogConfig.from_topic_configs(settings)
        return validator.accepts_on_fast_path("orders", batch_of(*records, **options), config)

    assert not at_once(GOOD)
    assert refusal(validator, ID, batch_of(GOOD)) is None
    assert at_once(GOOD, None, GOOD)
    for other in (frame(2), b"plain", (None, GOOD, [(VALUE_HEADER, frame(9))])):
        assert not at_once(GOOD, other)
    assert not at_once(GOOD, codec=Compression.LZ4)
    assert not at_once(GOOD, settings=FULL)
    assert not at_once((b"plain", GOOD, ()), settings={**ID, "ottla.key.schema.validation": "id"})
    registry.register("orders-value", 1, deleted=True)
    registry.follow()
    assert not at_once(GOOD)


def test_a_known_id_needs_no_wait_and_a_deleted_one_is_refused(registry, validator):
    config = LogConfig.from_topic_configs(ID)
    at_once = partial(validator.prepare, "orders", batch_of(GOOD), None, config, NOW, None)
    with pytest.raises(WorkTooLong):
        at_once()
    assert refusal(validator, ID, batch_of(GOOD)) is None
    assert at_once().result()
    assert registry.catch_ups == 1
    with pytest.raises(WorkTooLong):
        validator.prepare("orders", batch_of(*[GOOD] * 2_000), None, config, NOW, None)
    registry.register("orders-value", 1, deleted=True)
    registry.follow()
    assert "deleted" in refusal(validator, ID, batch_of(GOOD)).message


def test_producers_retry_while_the_registry_cannot_be_read(registry, validator):
    registry.follow()
    registry.error = ProtocolError(ErrorCode.LEADER_NOT_AVAILABLE)
    assert refusal(validator, ID, batch_of(GOOD)) is None
    assert refusal(validator, ID, batch_of(frame(2))).code is ErrorCode.NOT_ENOUGH_REPLICAS
    assert refusal(validator, ID, batch_of(b"plain")).code is ErrorCode.INVALID_RECORD


@pytest.mark.parametrize(
    "content",
    [
        ORDER,
        Content("JSON", '{"title":"shop.Order"}'),
        Content("PROTOBUF", 'syntax = "proto3";\npackage shop;\nmessage Order {}\n'),
    ],
)
@pytest.mark.parametrize(
    ("strategy", "subject", "other"),
    [
        ("RecordNameStrategy", "shop.Order", "shop.Refund"),
        ("TopicRecordNameStrategy", "orders-shop.Order", "orders-eu-shop.Order"),
    ],
)
def test_a_strategy_names_the_subject(registry, validator, content, strategy, subject, other):
    registry.register(subject, 2, content)
    registry.register(other, 3, content)
    name = f"io.confluent.kafka.serializers.subject.{strategy}"
    settings = {**ID, "confluent.value.subject.name.strategy": name}
    error = refusal(validator, settings, batch_of(GOOD, frame(2), None, frame(3)))
    assert [*dict(error.record_errors)] == [0, 3]


def test_the_fast_scan_agrees_with_the_wire_format_and_with_the_slow_scan():
    rng = random.Random(1)

    def content():
        return rng.choice([None, frame(rng.randrange(3), bytes(rng.choice([0, 58, 59, 9_000])))])

    def named(scan):
        try:
            return scan()
        except DecodeError:
            return None

    for _ in range(300):
        headers = rng.choice([(), (), [("trace", b"1")], [(VALUE_HEADER, frame(7))]])
        rows = [
            (content(), content(), headers, NOW + rng.choice([0, 70, 10**6]))
            for _ in range(rng.choice([1, 3, 70]))
        ]
        data = bytearray(build_batch(rows)[HEADER_SIZE:])
        part = rng.choice(["key", "value"])
        is_key = part == "key"
        arguments = (data, len(rows), part, lambda _: None)
        fast = partial(validation_records.read_schema_ids, *arguments)
        parts = [row[not is_key] for row in rows]
        assert fast() == {unframe(one, headers, is_key=is_key).schema for one in parts if one}
        data[rng.randrange(min(len(data), 16))] = rng.randrange(256)
        frames = validation_records.iter_schema_frames(*arguments)
        if (slow := named(partial(list, frames))) is None:
            named(fast)
        else:
            assert fast() == {one and one.schema for _, one in slow}


@pytest.mark.parametrize("part", ["key", "value"])
def test_the_pattern_reads_the_usual_records_and_declines_the_others(part):
    run, is_key = RUNS[part], part == "key"

    def ids(*contents, headers=(), other=b"k"):
        pairs = [(one, other) if is_key else (other, one) for one in contents]
        data = batch_of(*((*pair, headers) for pair in pairs))[HEADER_SIZE:]
        return match_schema_ids(run, data, len(pairs), lambda _: None, 1_000)

    lengths = range(59 if is_key else 4_091)
    assert ids(*(frame(1 + n // 2_000, b"\n" * n) for n in lengths)) == (
        {1} if is_key else {1, 2, 3}
    )
    assert ids(GOOD, frame(2), GOOD, headers=[("a", b"1"), ("b", None)], other=None) == {1, 2}
    for wrong in (b"", b"\0\0\0\0", b"plain", frame(1, bytes(4_091))):
        assert ids(GOOD, wrong, GOOD) is None
    assert ids(frame(0), b"\0\0\0\0") is None
    assert ids(GOOD, headers=[("a", b"1"), (f"__{part}_schema_id", frame(2))]) is None


def test_a_batch_names_a_limited_number_of_schemas(validator):
    error = refusal(validator, ID, batch_of(*map(frame, range(1_001))))
    assert "over 1,000 schemas" in error.message


@pytest.mark.process
def test_the_full_check_decodes_the_content_and_survives_its_process(registry, validator):
    registry.register("orders-value", 2, Content("JSON", json.dumps({"required": ["a"]})))
    registry.register("orders-value", 3, Content("AVRO", "no schema"))
    in_header = (None, b"\2x", [(VALUE_HEADER, frame(1))])
    values = (GOOD, frame(1, b"\x7ex"), frame(2, b'{"a":1}'), frame(2, b"{}"), in_header, frame(3))
    batch = batch_of(*values, None, codec=Compression.ZSTD)
    assert refusal(validator, ID, batch) is None
    for _ in range(2):
        faults = dict(refusal(validator, FULL, batch).record_errors)
        assert [*faults] == [1, 3, 5]
        assert "does not fit schema 2" in faults[3]
        assert "cannot be parsed" in faults[5]
        assert refusal(validator, FULL, batch_of(GOOD)) is None
        validator.worker._process.kill()
        validator.worker._process.wait()


@pytest.mark.slow
@pytest.mark.process
def test_a_check_that_takes_too_long_is_ended(validator, monkeypatch):
    stall = "; import time; serve.__globals__.update(_validate_records=lambda *_: time.sleep(60))"
    monkeypatch.setattr(validation_worker, "BATCH_SECONDS_MAX", 1)
    monkeypatch.setattr(
        validation_worker,
        "_START_CODE",
        validation_worker._START_CODE.replace("; serve()", f"{stall}; serve()"),
    )
    error = refusal(validator, FULL, batch_of(GOOD))
    assert error.code is ErrorCode.NOT_ENOUGH_REPLICAS
    assert "took over 1 s" in error.message


@pytest.mark.process
def test_a_retry_continues_a_slow_check(validator, monkeypatch):
    monkeypatch.setattr(validation_worker, "TURN_SECONDS", 0)
    good, bad = batch_of(GOOD, GOOD, GOOD), batch_of(GOOD, GOOD, frame(1))
    assert refusal(validator, FULL, good) is None
    monkeypatch.setattr(validation_worker, "BATCH_SECONDS_MAX", 0)  # one record for each attempt
    for checked in (1, 2):
        for batch in (good, bad):
            error = refusal(validator, FULL, batch)
            assert error.code is ErrorCode.NOT_ENOUGH_REPLICAS
            assert f"only {checked} of 3" in error.message
    assert refusal(validator, FULL, good) is None
    assert [*dict(refusal(validator, FULL, bad).record_errors)] == [2]


@pytest.mark.process
@pytest.mark.parametrize("limit", ["validation.SECONDS", "graph.LINK_SECONDS"])
def test_a_time_limit_of_the_format_is_no_verdict(registry, validator, monkeypatch, caplog, limit):
    module = "ottla.schemas.json_schema_"
    start = f"; import {module}validation; {module}{limit} = -1; serve()"
    monkeypatch.setattr(
        validation_worker, "_START_CODE", validation_worker._START_CODE.replace("; serve()", start)
    )
    registry.register("orders-value", 2, Content("JSON", "{}"))
    assert refusal(validator, FULL, batch_of(frame(2, b"1"))).code is ErrorCode.NOT_ENOUGH_REPLICAS
    assert "takes too long" in caplog.text


@pytest.mark.slow
@pytest.mark.process
def test_the_full_check_accepts_a_large_batch_of_many_kinds_of_event(registry, validator):
    texts = {f"f{n}": {"type": "string"} for n in range(10)}
    kinds = [{"properties": texts | {"type": {"const": str(n)}}} for n in range(80)]
    registry.register("orders-value", 2, Content("JSON", json.dumps({"oneOf": kinds})))
    values = [frame(2, b'{"type":"%d","f0":"a","f1":"b"}' % (n % 80)) for n in range(10_000)]
    assert any(refusal(validator, FULL, batch_of(*values)) is None for _retry in range(3))


@pytest.mark.process
def test_the_full_check_uses_what_a_reference_means_at_present(registry, validator):
    outer = Content("AVRO", '["shop.Order"]', (Reference("shop.Order", "inner", 9),))
    for schema_id, kind, refused in ((2, "long", 1), (3, "string", 0)):
        registry.register("inner", 9, Content("AVRO", ORDER.text.replace("string", kind)))
        registry.register("orders-value", schema_id, outer)
        batch = batch_of(frame(schema_id, b"\0\x54"), frame(schema_id, b"\0\2x"))
        assert [*dict(refusal(validator, FULL, batch).record_errors)] == [refused]


def test_the_log_of_refusals_is_bounded_and_escaped(caplog):
    def client(client_id, port=1):
        return client_log_label(client_id, "10.0.0.7", 50_000 + port)

    log = RefusalLog()
    for port in range(100):
        log.note("orders", client("a\n" * 9_000, port), "bad\n\x1b[2J" * 9_000)
    (line,) = caplog.messages
    assert line.isprintable()
    assert len(line) < 2_000
    assert "at 10.0.0.7:50000: bad\\n\\x1b[2J" in line
    for number in range(100):
        log.note("orders", client(str(number)), "bad")
    assert len(caplog.messages) == WARNINGS_PER_MINUTE_MAX


def test_the_log_quotes_no_record(registry, validator, caplog):
    registry.register("orders-value", 2, Content("JSON", '{"type": "integer"}'))
    error = refusal(validator, FULL, batch_of(frame(2, b'"a secret"')))
    assert "a secret" in error.message
    validator.refusals.note("orders", "a client", error.message)
    assert caplog.messages[-1].endswith("record 0: the value does not fit schema 2")


@pytest.mark.parametrize("target", ["shared", ":.eu:shared"])
@pytest.mark.parametrize(
    ("strategy", "alias"), [("TopicName", "orders-value"), ("RecordName", "shop.Order")]
)
def test_an_alias_adds_the_versions_of_its_target(registry, validator, strategy, alias, target):
    settings = {**ID, "confluent.value.subject.name.strategy": f"{strategy}Strategy"}
    registry.register(alias, 1)
    registry.register("unrelated", 2)
    registry.register(target, 2)
    registry.unread += registry.state.config_records("other-value", {"alias": target})
    registry.unread += registry.state.config_records(alias, {"alias": target})
    assert refusal(validator, settings, batch_of(GOOD, frame(2))) is None
    registry.unread += registry.state.config_records(alias, None)
    registry.follow()
    assert "not registered" in refusal(validator, settings, batch_of(frame(2))).message
