"""What the decoder shows, and that a scan finds it."""

import io
import json
import struct
import uuid
from datetime import UTC, date, datetime, time
from decimal import Decimal
from unittest import mock

import fastavro
import pytest

from ottla.client.errors import DeadlineError
from ottla.core.errors import ConfigError, DecodeError, ErrorCode
from ottla.core.hashing import partition_for_key
from ottla.protocol.messages.consumer_protocol_subscription import ConsumerProtocolSubscription
from ottla.protocol.messages.fetch_response import PartitionData
from ottla.protocol.messages.group_metadata_key import GroupMetadataKey
from ottla.protocol.messages.group_metadata_value import GroupMetadataValue, MemberMetadata
from ottla.protocol.messages.offset_commit_key import OffsetCommitKey
from ottla.protocol.messages.offset_commit_value import OffsetCommitValue
from ottla.record.compression import Compression, TooLarge
from ottla.tools.search import Decoder, Filter, Scan, avro_format, offsets_format
from ottla.tools.search.shown import FormatError
from tests.support.client.fake_topic import FakeLog, batch, decoder, everything, record


def avro(schema, value, schema_id=None):
    out = io.BytesIO()
    fastavro.schemaless_writer(out, schema, value)
    return (b"" if schema_id is None else schema_id.to_bytes(5)) + out.getvalue()


def logical(kind, name, /, **more):
    return {"type": kind, "logicalType": name, **more}


STATE = {"type": "enum", "name": "State", "symbols": ["OPEN", "SETTLED"]}
TYPES = {
    "order": "long",
    "state": STATE,
    "until": logical("long", "timestamp-millis"),
    "note": ["null", "string"],
}
PAYMENT = {
    "type": "record",
    "name": "Payment",
    "fields": [{"name": name, "type": kind} for name, kind in TYPES.items()],
}
PAID = {"order": 100007, "state": "SETTLED", "until": 1769860800000, "note": "für Zoë"}
SCHEMAS = {1: "string", 100_065: PAYMENT, 4: "JSON", 5: "PROTOBUF"}
AVRO = record(avro(PAYMENT, PAID, 100_065), avro("string", "PAY-7", 1))
LETTER = record(
    b"x",
    headers=[
        ("kafka_dlt-original-offset", struct.pack(">q", 123456)),
        ("retry_topic-backoff-timestamp", (1769860800000).to_bytes(6)),
    ],
)


@pytest.mark.parametrize("codec", [Compression.NONE, Compression.LZ4])
@pytest.mark.parametrize(
    ("wanted", "conditions"),
    [
        (record(json.dumps({"a": "Müller"}).encode()), {"text": "MÜLLER"}),
        (record(rb'{"a": "\u4E2D\u6587"}'), {"text": "中文"}),
        (record(json.dumps(["🎉"]).encode()), {"text": "🎉"}),
        (record("ΟΔΟΣ".encode()), {"text": "οδος"}),
        (record(rb'{"a":"https:\/\/x.test\/p"}'), {"text": "//x.test/p"}),
        (record(rb'{"a":"a\u002Bb\u0040c"}'), {"text": "a+b@c"}),
        (record(rb'{"a":"say \"hi\""}'), {"text": 'say "hi"'}),
        (record(rb'{"a":"C:\\users\\new"}'), {"text": r"C:\users\new"}),
        (record(rb'{"a":"C:\\users\\new"}'), {"text": r"C:\\users\\new"}),
        (record(b'{"total":12.5,"b":1}'), {"text": '"total": 12.5,\n  "b"'}),
        (record(b'{"total" : 12.5}'), {"text": '"total":12.5'}),
        (record(b"caf\xe9 noir"), {"text": r"caf\xe9"}),
        (record(b"\1\0\xca\xfe"), {"text": "ca fe"}),
        (record(b"\1\0plain"), {"text": "Plain"}),
        (record(b'\0\0\0\0\4{"invoice":77}'), {"path": "invoice", "equals": "77"}),
        (record(b'\0\0\0\0\x09{"invoice":77}'), {"path": "invoice", "equals": "77"}),
        (record(b'\xef\xbb\xbf{"a":1.25e1}'), {"path": "a", "equals": "12.50"}),
        (record(b'{"a":100.0,"b":NaN}'), {"path": "a", "equals": "100"}),
        (record(rb'{"gr\u00f6\u00dfe":["\u00e9"]}'), {"path": "größe[]", "equals": "é"}),
        (record(b'{"a":23958446825181076828}'), {"path": "a", "equals": "23958446825181076828"}),
        (record(key=struct.pack(">q", 4711)), {"key": "4711"}),
        (record(key=struct.pack(">i", 4711)), {"text": "4711"}),
        (record(key=b'{"id":5}'), {"key": '{"id": 5}'}),
        (record(key=b"\xca\0\xfe"), {"key": "ca 00 fe"}),
        (AVRO, {"key": "PAY-7"}),
        (AVRO, {"key": '"PAY-7"'}),
        (AVRO, {"text": "00007"}),
        (AVRO, {"text": "settled"}),
        (AVRO, {"text": "zoë"}),
        (AVRO, {"text": '"until": "2026-01-31 12:00'}),
        (AVRO, {"path": "order", "equals": "100007"}),
        (LETTER, {"text": "2345"}),
        (LETTER, {"text": "2026-01-31 12:00:00 UTC"}),
    ],
    ids=lambda one: ascii(one) if isinstance(one, dict) else "",
)
def test_a_scan_finds_what_is_shown(wanted, conditions, codec):
    others = [record(b'{"a":23958446825181076829}', b"k", offset=n) for n in range(1, 40)]
    log = FakeLog([[batch([one], codec) for one in [wanted, *others]]])
    scan = Scan(log, log.whole(), Filter(decoder(SCHEMAS), **conditions), newest_first=True)
    assert everything(scan) == [wanted]


@pytest.mark.parametrize(
    "conditions", [{"text": "Müller"}, {"key": "77777"}, {"path": "id", "equals": "77777"}]
)
def test_records_that_cannot_match_are_not_decoded(conditions):
    records = [record(json.dumps({"id": n, "a": "é"}).encode(), offset=n) for n in range(2_000)]
    value = json.dumps({"id": 77777, "a": "Müller"}).encode()
    records[1_234] = record(value, b"77777", offset=1_234)
    log = FakeLog([[batch(records[:500]), batch(records[500:], Compression.ZSTD)]])
    wanted = Filter(decoder(SCHEMAS), **conditions)
    with mock.patch.object(wanted, "matches", wraps=wanted.matches) as matches:
        assert everything(Scan(log, log.whole(), wanted)) == [records[1_234]]
    assert matches.call_count == 1


def test_a_keys_own_partition_is_searched_first_and_the_others_too():
    log = FakeLog([[batch([record(key=b"order-1", partition=n)])] for n in range(20)])
    wanted = Filter(decoder({}), key="order-1")
    found = everything(Scan(log, log.whole(), wanted))
    assert partition_for_key(b"order-1", 20) in log.fetched[:2]
    assert set(log.fetched[:2]) == wanted.key_partitions(20)
    assert len(found) == 20


@pytest.mark.parametrize(
    ("value", "kind", "text"),
    [
        (None, "null", ""),
        (rb'{"a":1.10,"a":"\u00fc\u0022\u202e\n"}', "JSON", r'{"a": 1.10, "a": "ü\"\u202e\n"}'),
        (b'\0\0\0\0\4"only"', "JSON", '"only"'),
        (b"\0\0\0\0\5\0\x08\1\2", "hex", "00 00 00 00 05 00 08 01 02"),
        (struct.pack(">q", 16_777_218), "number", "16777218"),  # also resembles an Avro string
        (b"caf\xe9", "text", r"caf\xe9"),
    ],
)
def test_a_value_is_shown_as_its_producer_meant_it(value, kind, text):
    shown = decoder(SCHEMAS).value(record(value))
    assert (shown.kind, shown.text) == (kind, text)
    assert shown.line(5) == (text[:5], len(text) > 5)


NODE = {"type": "record", "name": "a.Node", "fields": [{"name": "next", "type": ["null", "Node"]}]}


@pytest.mark.parametrize(
    ("schema", "value", "expected"),
    [
        (logical("long", "timestamp-millis"), 2**63 - 1, 2**63 - 1),
        (logical("long", "timestamp-micros"), 1, str(datetime(1970, 1, 1, 0, 0, 0, 1, UTC))),
        (logical("long", "local-timestamp-millis"), datetime(2026, 1, 31), "2026-01-31 00:00:00"),
        (logical("int", "date"), date(1969, 7, 20), "1969-07-20"),
        (logical("int", "date"), 2**31 - 1, 2**31 - 1),
        (logical("int", "time-millis"), time(12, 30), "12:30:00"),
        (logical("bytes", "decimal", precision=10, scale=2), Decimal("-40.50"), "-40.50"),
        (logical("bytes", "decimal", precision=40), Decimal(10**35 + 1), str(10**35 + 1)),
        (logical("fixed", "uuid", name="Id", size=16), bytes(16), str(uuid.UUID(int=0))),
        ("float", 0.1, 0.1),
        ("double", float("nan"), "NaN"),
        ({"type": "map", "values": {"type": "array", "items": "boolean"}}, {"a": [True]}, None),
        (NODE, {"next": {"next": None}}, None),
    ],
)
def test_avro_types_are_shown(schema, value, expected):
    shown = decoder({}, schema_text=json.dumps(schema)).value(record(avro(schema, value)))
    assert json.loads(shown.text) == (value if expected is None else expected)


@pytest.mark.parametrize(
    ("schema", "data", "words"),
    [
        ({"type": "array", "items": "null"}, b"\xfe\xff\xff\x01\0", "fields and items"),
        (
            {"type": "array", "items": {**STATE, "symbols": ["A" * 100_000]}},
            b"\xd0\x0f" + bytes(1_001),
            "fields and items",
        ),
        ("long", b"\xff" * 200_000, "64 bits"),
        ("bytes", b"\xfe" + b"\xff" * 7 + b"\x01", "does not fit"),
        ("int", b"\x02\x02", "longer"),
        ({"type": "record", "name": "A", "fields": [{"name": "a", "type": "A"}]}, b"", "not fit"),
        (logical("bytes", "decimal", precision=4), b"\x80\x80\x10" + bytes(131_072), "decimal"),
    ],
    ids=range(7),
)
def test_an_avro_value_is_bounded(schema, data, words):
    with pytest.raises(FormatError, match=words):
        avro_format.decode(data, avro_format.parse_schema(json.dumps(schema)))


@pytest.mark.parametrize("text", ["{", "{}", '"Other"', "7", '{"type": "enum", "name": 1}'])
def test_a_wrong_schema_is_refused(text):
    with pytest.raises(ConfigError, match="schema is not valid"):
        decoder({}, schema_text=text)


def test_consumer_offsets_are_shown_and_found():
    commit = record(
        b"\0\3" + OffsetCommitValue(offset=4711).encode(3),
        b"\0\1" + OffsetCommitKey("billing", "orders", 2).encode(1),
    )
    member = MemberMetadata(subscription=b"\0\0" + ConsumerProtocolSubscription(["a"]).encode(0))
    group = record(
        b"\0\3" + GroupMetadataValue(protocol_type="consumer", members=[member]).encode(3),
        b"\0\2" + GroupMetadataKey("billing").encode(2),
        offset=1,
    )
    offsets = decoder({}, "__consumer_offsets")
    assert json.loads(offsets.key(commit).text) == {
        "type": "offset_commit",
        "group": "billing",
        "topic": "orders",
        "partition": 2,
    }
    assert '"topics": ["a"]' in offsets.value(group).text
    log = FakeLog([[batch([commit, group])]])
    assert everything(Scan(log, log.whole(), Filter(offsets, text='"offset": 4711'))) == [commit]
    for kind in [*offsets_format._RECORD_KINDS, 30_000]:
        damaged = record(b"\0", kind.to_bytes(2))
        assert {offsets.key(damaged).kind, offsets.value(damaged).kind} == {"hex"}


def test_a_batch_that_is_too_large_or_damaged_is_reported():
    log = FakeLog([[batch([record(bytes(2_000))], Compression.ZSTD)]])
    log.batch_bytes_max = 1_000
    with pytest.raises(TooLarge, match="offsets 0 to 0"):
        everything(Scan(log, log.whole()))
    log = FakeLog([[batch([record(b"abc")]).replace(b"abc", b"abd")]])
    with pytest.raises(DecodeError, match="checksum"):
        everything(Scan(log, log.whole()))


def test_schemas_that_cannot_be_read_give_a_warning_and_the_search_goes_on():
    cluster = mock.Mock(**{"refresh.side_effect": DeadlineError("no leader")})
    wanted = Filter(Decoder("t", cluster), text="abc")
    log = FakeLog([[batch([record(b"abc")])]])
    assert len(everything(Scan(log, log.whole(), wanted))) == 1
    assert "can miss Avro and Protobuf records: no leader" in wanted.decoder.warning


@pytest.mark.parametrize("newest_first", [False, True])
def test_records_that_are_deleted_during_a_scan_are_skipped(newest_first):
    kept = [record(b"a", offset=number) for number in (5_000, 5_001)]
    log = FakeLog([[batch(kept)]])
    respond, gone = log._request, PartitionData(error_code=ErrorCode.OFFSET_OUT_OF_RANGE)
    log._request = lambda index, at, size: gone if at < 5_000 else respond(index, at, size)
    log._list_offsets = lambda indexes, wanted: {0: 5_000}
    found = everything(Scan(log, log.whole(), None, newest_first))
    assert found == kept[:: -1 if newest_first else 1]


@pytest.mark.parametrize("path", ["id>5", "$.id=7", "id <= 5", "a[0]>1", "id!=5"])
def test_a_comparison_is_no_path(path):
    with pytest.raises(ConfigError, match="no JSON path"):
        Filter(decoder({}), path=path)


@pytest.mark.parametrize(("equals", "found"), [("19.9", True), ("19.900", True), ("19", False)])
def test_an_avro_decimal_is_compared_as_a_number(equals, found):
    schema = ["null", logical("bytes", "decimal", precision=9, scale=2)]
    data = avro(schema, Decimal("19.90"), 1)
    wanted = Filter(decoder({1: schema}), path="$", equals=equals)
    assert wanted.matches(record(data)) is found
    assert wanted.sieve.passes(data)


@pytest.mark.parametrize("codec", [Compression.NONE, Compression.GZIP])
@pytest.mark.parametrize("newest_first", [False, True])
def test_one_match_is_found_among_thousands_of_single_records(codec, newest_first):
    records = [record(b"x" * 200, offset=number, timestamp=number) for number in range(5_000)]
    records[2_500] = wanted = record(b"needle" * 40, offset=2_500, timestamp=2_500)
    log = FakeLog([[batch([one], codec if one is wanted else Compression.NONE) for one in records]])
    scan = Scan(log, log.whole(), Filter(decoder({}), text="needleneedle"), newest_first)
    assert everything(scan) == [wanted]
