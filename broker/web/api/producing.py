"""The HTTP API's operations that produce one record, or a batch of records, to a topic.

Requests in the format of Confluent's REST Proxy are rejected with advice, because they would
otherwise be stored with the wrong content.
"""

from __future__ import annotations

import base64
import contextlib
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec import UNSET, Meta, Raw, Struct, UnsetType

from broker.http.site.messages import BODY_BYTES_MAX
from broker.http.site.problems import Problem
from broker.web.api.models import (
    INT32_MAX,
    RECORDS_MAX,
    Base64,
    Header,
    Index,
    Name,
    Offset,
    Request,
    mutually_exclusive,
)
from broker.web.api.operation import Operation, ValidatedApiRequest
from broker.web.records.schemas import encode, encoder_for
from broker.web.records.writing import NewRecord, UnfinishedWrite
from broker.web.user_request import UserRequest
from ottla.client.producing.tombstones import refusal_text
from ottla.core.security import acls
from ottla.schemas.encoder import Encoder

HEADERS_MAX: Final = 100
IDEMPOTENCY_KEY_HEADER: Final = "Idempotency-Key"
_IDEMPOTENCY_HEADER_DOCS: Final = {
    IDEMPOTENCY_KEY_HEADER: "Any text that is unique for these records. If the same user sends the "
    "same key and records again, to any broker, they are stored only once."
}
_BATCH_USAGE_HINT: Final = (
    'send {"records": [{"key": "k", "value_json": …}]} as application/json to '
    "/v1/topics/TOPIC/batches"
)
Subject = Annotated[
    Name, Meta(description="Values are JSON. Store them in the format of this subject's schema.")
]
SchemaVersion = Annotated[
    int, Meta(ge=1, le=INT32_MAX, description="The version of `subject`. Default: the latest.")
]
KeySubject = Annotated[
    Name, Meta(description="Keys are JSON. Store them with the latest schema of this subject.")
]


class ProduceQuery(Request):
    key: Annotated[str | UnsetType, Meta(description="The key, as text.")] = UNSET
    partition: Index | UnsetType = UNSET
    header: Annotated[
        list[Annotated[str, Meta(pattern=":")]],
        Meta(max_length=HEADERS_MAX, description="A header of the record, as name:value."),
    ] = []  # noqa: RUF012 - msgspec copies it
    raw: Annotated[
        bool, Meta(description="Store the body even if it looks like a request with records.")
    ] = False
    subject: Subject | UnsetType = UNSET
    version: SchemaVersion | UnsetType = UNSET
    key_subject: KeySubject | UnsetType = UNSET


HeaderInput = Annotated[Header, mutually_exclusive(("value", "value_base64"))]


class Item(Request):
    """A record to append. It has one value, and at most one key. A null `value` is a tombstone."""

    key: str | UnsetType | None = UNSET
    key_base64: Base64 | UnsetType = UNSET
    value: Annotated[str | UnsetType | None, Meta(description="Text, stored as UTF-8.")] = UNSET
    value_json: Annotated[Raw | UnsetType, Meta(description="Any JSON, stored as it is.")] = UNSET
    value_base64: Base64 | UnsetType = UNSET
    headers: Annotated[tuple[HeaderInput, ...], Meta(max_length=HEADERS_MAX)] = ()
    partition: Index | None = None
    timestamp: Annotated[Offset | None, Meta(description="Milliseconds since 1970.")] = None


RecordInput = Annotated[
    Item, mutually_exclusive(("key", "key_base64"), ("value", "value_json", "value_base64"))
]


class Batch(Request):
    """Records to append. Those of one partition keep their order."""

    records: Annotated[list[RecordInput], Meta(min_length=1, max_length=RECORDS_MAX)]
    subject: Subject | UnsetType = UNSET
    version: SchemaVersion | UnsetType = UNSET
    key_subject: KeySubject | UnsetType = UNSET


class Place(Struct):
    """Where a record is stored."""

    partition: int
    offset: int


class Places(Struct):
    """Where the records are stored, in the order of the request."""

    records: list[Place]


def produce_one(call: ValidatedApiRequest[ProduceQuery, bytes]) -> Place:
    query = call.query
    if not query.raw and (
        _has_rest_proxy_content_type(call) or _looks_like_batch_request(call.body)
    ):
        raise Problem(
            422,
            "the body looks like a request with records, as for Confluent's REST Proxy, and would "
            f"be stored as one value; {_BATCH_USAGE_HINT}, or add raw=true to store this body as "
            "it is",
        )
    headers = []
    for text in query.header:
        name, _, value = text.partition(":")
        if "=" in name:  # as in url=http://example.com
            raise Problem(
                422,
                f"write the header '{text[:100]}' as name:value; if its name contains '=', "
                f"{_BATCH_USAGE_HINT}",
            )
        headers.append((name, value.encode()))
    key_encoder, value_encoder = _encoders(call, query)
    record = NewRecord(
        encode(value_encoder, call.body, "the body"),
        encode(key_encoder, None if query.key is UNSET else query.key.encode(), "the key"),
        tuple(headers),
        None if query.partition is UNSET else query.partition,
    )
    return _write(call, [record])[0]


def produce_many(call: ValidatedApiRequest[None, Batch]) -> Places:
    if _has_rest_proxy_content_type(call):  # its base64 values would be stored undecoded
        raise Problem(
            422, f"the content type is that of Confluent's REST Proxy; {_BATCH_USAGE_HINT}"
        )
    key_encoder, value_encoder = _encoders(call, call.body)
    records = []
    for number, item in enumerate(call.body.records):
        where = f"records[{number}]"
        if item.value is UNSET and item.value_json is UNSET and item.value_base64 is UNSET:
            raise Problem(
                422,
                f"{where} has no value; nothing was stored; add `value`, `value_json` or "
                '`value_base64`, or "value": null for a tombstone',
            )
        headers = tuple(
            (header.name, _field_to_bytes(f"{where}.headers", header.value, header.value_base64))
            for header in item.headers
        )
        json = b"" if item.value_json is UNSET else bytes(item.value_json)
        value = _field_to_bytes(f"{where}.value", item.value, item.value_base64, json)
        key = _field_to_bytes(f"{where}.key", item.key, item.key_base64)
        value, key = (
            encode(value_encoder, value, f"{where}.value"),
            encode(key_encoder, key, f"{where}.key"),
        )
        records.append(NewRecord(value, key, headers, item.partition, item.timestamp))
    _check_tombstones(call.user, call.path["topic"], records)
    return Places(_write(call, records))


def _check_tombstones(user: UserRequest, topic: str, records: list[NewRecord]) -> None:
    """Raise Problem 422 if a tombstone could miss its key. A missing right skips the check."""
    keys = {
        number: record.key
        for number, record in enumerate(records)
        if record.value is None and record.key is not None and record.partition is None
    }
    rights = acls.Operation.WRITE, acls.Operation.READ, acls.Operation.DESCRIBE_CONFIGS
    if not keys or not all(user.may(right, acls.ResourceType.TOPIC, topic) for right in rights):
        return
    verdict = user.tombstones.verdict(topic)
    for number, key in keys.items():
        if (other_hash := verdict.hash_missed_by(key)) is not None:
            raise Problem(
                422,
                f"records[{number}]: {refusal_text(topic, other_hash)}; nothing was stored; set "
                "the field `partition` to the partition that has the key",
            )


def _write(call: ValidatedApiRequest[Any, Any], records: list[NewRecord]) -> list[Place]:
    idempotency_key = call.headers.get(IDEMPOTENCY_KEY_HEADER.lower()) or None
    try:
        places = call.writer.write(call.user, call.path["topic"], records, idempotency_key)
    except UnfinishedWrite as error:
        advice = "with an Idempotency-Key to avoid duplicates"
        if idempotency_key is not None:
            advice = "with the same Idempotency-Key, which keeps each record in its partition"
        detail = f"{error.detail}; send the request again, {advice}"
        if error.is_in_doubt:
            detail = f"it is unknown whether the records are stored: {detail}"
        raise Problem(error.status, detail, error.code, error.headers) from None
    return [Place(*place) for place in places]


def _encoders(
    call: ValidatedApiRequest[Any, Any], options: ProduceQuery | Batch
) -> tuple[Encoder | None, Encoder | None]:
    """Return the encoders for keys and for values. An encoder is None if no subject is named for
    it.
    """
    if options.version and not options.subject:
        raise Problem(422, "a version belongs to a subject; add `subject`")

    def find(subject: str | UnsetType, version: int | None) -> Encoder | None:
        return None if subject is UNSET else encoder_for(call.user, call.schemas, subject, version)

    return find(options.key_subject, None), find(options.subject, options.version or None)


class _RestProxyData(Request):
    data: Raw
    type: Literal["JSON", "BINARY", "STRING", "AVRO", "PROTOBUF", "JSONSCHEMA"]


class _RestProxyV3Body(Request):
    value: _RestProxyData
    key: Raw | UnsetType = UNSET
    headers: Raw | UnsetType = UNSET
    partition_id: Raw | UnsetType = UNSET
    timestamp: Raw | UnsetType = UNSET


class _RestProxyV2Body(Request):
    """The body of a request to version 2 of the REST Proxy.

    A body for `produce_many` matches too.
    """

    records: Annotated[list[Raw], Meta(min_length=1)]
    key_schema: Raw | UnsetType = UNSET
    key_schema_id: Raw | UnsetType = UNSET
    value_schema: Raw | UnsetType = UNSET
    value_schema_id: Raw | UnsetType = UNSET


def _has_rest_proxy_content_type(call: ValidatedApiRequest[Any, Any]) -> bool:
    return call.headers.get("content-type", "").lower().startswith("application/vnd.kafka.")


def _looks_like_batch_request(body: bytes) -> bool:
    """Whether the body has the form of a batch request or of a request to the REST Proxy."""
    body = body.removeprefix(b"\xef\xbb\xbf")
    with contextlib.suppress(msgspec.DecodeError, ValueError, RecursionError):
        if b'"records"' in body:
            first = msgspec.json.decode(body, type=_RestProxyV2Body).records[0]
            names = msgspec.json.decode(first, type=dict[str, Raw]).keys()
            return bool(names) and names <= {*Item.__struct_fields__}
    with contextlib.suppress(msgspec.DecodeError, ValueError, RecursionError):
        return b'"data"' in body and bool(msgspec.json.decode(body, type=_RestProxyV3Body))
    return False


def _field_to_bytes(
    where: str, text: str | UnsetType | None, encoded: str | UnsetType, json: bytes = b""
) -> bytes | None:
    """Return the bytes of a field that is given as text, base64 or JSON, or None for null.

    `where` names the field in errors.
    """
    if (text is not UNSET) + (encoded is not UNSET) + bool(json) > 1:
        raise Problem(422, f"{where} is given in two forms; keep one")
    if encoded is not UNSET:
        try:
            return base64.b64decode(encoded, validate=True)
        except ValueError:
            raise Problem(422, f"{where} is not valid base64") from None
    return text.encode() if isinstance(text, str) else json or None


OPERATIONS: Final = (
    Operation(
        "produceRecord",
        "POST",
        "/v1/topics/{topic}/records",
        "Append one record",
        produce_one,
        "The body is the value. One in the form of Confluent's REST Proxy is refused without "
        "`raw`. The response follows when all in-sync replicas have the record (acks=all).",
        query=ProduceQuery,
        body=bytes,
        response=Place,
        headers=_IDEMPOTENCY_HEADER_DOCS,
        body_bytes_max=BODY_BYTES_MAX,
    ),
    Operation(
        "produceBatch",
        "POST",
        "/v1/topics/{topic}/batches",
        "Append several records",
        produce_many,
        "The response follows when all in-sync replicas have all records. After an error, some "
        "may be stored: send the request again with the same Idempotency-Key.",
        body=Batch,
        response=Places,
        headers=_IDEMPOTENCY_HEADER_DOCS,
        body_bytes_max=BODY_BYTES_MAX,
    ),
)
