"""The console's form that produces a record, either a new one or an edited copy.

With `copy=PARTITION:OFFSET` in the query, the form starts from that record, the *original*. With
`letter=TOPIC` as well, the original is read from that dead letter topic, which stores records that
a consumer could not process.

A form cannot carry every byte, and browsers change line breaks. A key, a value or a header that the
user has not edited is therefore sent with the bytes of the original. An edited value keeps its line
ends if they are all of one kind.

The original is read again when the form is sent. The form's basis (plan_basis.py) ensures that
neither its topic nor the destination has been created again in between.
"""

from __future__ import annotations

import re
import secrets
import time
import zlib
from contextlib import closing
from dataclasses import dataclass, replace
from typing import Final

from broker.http.site.messages import BODY_BYTES_MAX, PLACEHOLDER_BOOTSTRAP_ADDRESS
from broker.http.site.problems import EXPECTED_ERRORS, Problem
from broker.web.console.header_lines import HeaderLines
from broker.web.console.listing import RecordListing
from broker.web.console.page import (
    PageDeclaration,
    PageRequest,
    Redirect,
    TemplateView,
    link,
    parse_number,
)
from broker.web.records.reading import UserTopicReader
from broker.web.records.schemas import encode, encoder_for, find_version_following_alias
from broker.web.records.writing import NewRecord, UnfinishedWrite, partition_with_leader
from broker.web.stale_plans import refuse_stale_form
from ottla.client.configs import is_compacted
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.inspection.plan_basis import basis_of
from ottla.client.model import IsolationLevel
from ottla.core.errors import ConfigError
from ottla.core.hashing import partition_for_key
from ottla.core.security.acls import Operation, ResourceType
from ottla.dead_letters.compaction import NewestValues, UncheckedError
from ottla.dead_letters.failure import Failure, read_failure
from ottla.dead_letters.reader import Reader
from ottla.schemas.state import Version
from ottla.schemas.wire import KEY_HEADER, VALUE_HEADER, unframe
from ottla.tools.search.json_text import is_json
from ottla.tools.search.key_index import KeyIndex

EDITABLE_VALUE_BYTES_MAX: Final = BODY_BYTES_MAX // 2
"""The largest value that can be edited, as the browser sends it. It has to fit into a form
together with the key and the headers.
"""
KEY_SEARCH_SECONDS: Final = 10.0
"""The time limit of the search for a key in a compacted topic."""

_INVALID_IN_TEXTAREA: Final = re.compile("[\0-\b\v\f\x0e-\x1f\x7f\ud800-\udfff]")
_INVALID_IN_TEXT_INPUT: Final = re.compile("[\0-\x1f\x7f]")


@dataclass(frozen=True, slots=True)
class _OriginalRecord:
    """The record that the user copies, with the form values and header lines that show it."""

    record: ConsumerRecord
    partition: int | None
    form: dict[str, str]
    header_lines: HeaderLines
    value_text: str
    """The form's value with its original line ends."""
    prefix: bytes
    """The schema registry's prefix before a JSON value, or empty."""
    line_end: str | None
    """The line end that the value's text uses, or None if the text mixes several kinds."""
    failure: Failure | None
    """What the headers report if the record is a dead letter."""
    basis: str


def show_form(request: PageRequest) -> TemplateView:
    topic = request.user.topic(request.path["topic"])
    request.user.require(Operation.WRITE, ResourceType.TOPIC, topic.name)
    try:
        original = _load_record_to_edit(request)
    except EXPECTED_ERRORS:
        if not request.form:
            raise
        original = None  # the page reports the error of the action, and keeps the user's input
    values = {
        "topic": topic,
        "original": original,
        # A form that is shown again keeps its basis, because its fields still show that original.
        "basis": request.form.get("basis") or (original.basis if original else ""),
        "form_bytes_max": BODY_BYTES_MAX,
        "form": request.form
        or (original.form if original else _default_form_values(request, topic.name)),
        # An idempotency key, so that a form that is submitted twice appends one record.
        "once": request.form.get("once") or secrets.token_urlsafe(),
    }
    return TemplateView("produce.html", values)


def _default_form_values(request: PageRequest, topic: str) -> dict[str, str]:
    """Return form values that select "schema" for the key and the value, if the topic has their
    subjects.

    The subject fields stay empty, so that the user can still choose text.
    """
    form = {}
    for field, subject in (("kind", f"{topic}-value"), ("key_kind", f"{topic}-key")):
        if not request.user.may(Operation.READ, ResourceType.SUBJECT, subject):
            continue
        try:
            find_version_following_alias(request.user, request.shared.schemas, subject, None)
            form[field] = "schema"
        except EXPECTED_ERRORS as error:
            if not (isinstance(error, Problem) and error.status == 404):
                break  # the form works without the registry
    return form


def produce(request: PageRequest) -> Redirect | TemplateView:
    """Produce the form's record.

    The field `kind` selects how the value is sent: text, json, hex, schema, null for a tombstone,
    or same for the original's bytes.
    """
    name = request.user.topic(request.path["topic"]).name
    form = {field: _normalize_newlines(text) for field, text in request.form.items()}
    original = _load_record_to_edit(request)

    def is_unchanged(*fields: str) -> bool:
        return original is not None and all(
            form.get(f, "") == original.form.get(f, "") for f in fields
        )

    def encoded(what: str, subject_field: str, version: int | None, header: str) -> bytes | None:
        subject = form.get(subject_field, "").strip() or f"{name}-{what}"
        encoder = encoder_for(request.user, request.shared.schemas, subject, version)
        # Drop the old schema id header.
        headers[:] = (pair for pair in headers if pair[0] != header)
        return encode(encoder, form.get(what, "").encode(), f"the {what}")

    headers = (original.header_lines if original else HeaderLines()).parse(form.get("headers", ""))
    partition = parse_number(form.get("partition", ""), "the partition")
    is_partition_typed = partition is not None
    key_text, kind = form.get("key", ""), form.get("kind", "text")
    if original and is_unchanged("key", "key_kind"):
        key = original.record.key
        partition = original.partition if partition is None else partition
    elif key_text and form.get("key_kind") == "schema":
        key = encoded("key", "key_subject", None, KEY_HEADER)
    else:
        key = _parse_form_bytes(key_text, form.get("key_kind", "text"), "key") or None
    if kind in ("null", "same") and form.get("value", "").strip() and not is_unchanged("value"):
        sent = "a tombstone" if kind == "null" else "the original value"
        raise Problem(
            422,
            f"'Send as' would send {sent} instead of the value that you typed; "
            "choose text, JSON or hex, or clear the value",
        )
    if original and (kind == "same" or is_unchanged("value", "kind", "subject", "version")):
        value = original.record.value
    elif kind == "schema" or (
        kind in ("text", "json") and form.get("subject", "").strip() and not original
    ):
        version = parse_number(form.get("version", ""), "the version")
        value = encoded("value", "subject", version, VALUE_HEADER)
    else:
        line_end = (original and original.line_end) or "\n"
        text = form.get("value", "").replace("\n", line_end)
        if original and is_unchanged("value"):
            text = original.value_text
        value = _parse_form_bytes(text, kind, "value")
        if original and value is not None and kind == "json":
            value = original.prefix + value
    request.user.require(Operation.WRITE, ResourceType.TOPIC, name)
    idempotency_key = form.get("once") or None
    if key is None and partition is None and idempotency_key:
        # The same form selects the same partition, which recognises the repeat.
        number = zlib.crc32(idempotency_key.encode())
        partition = partition_with_leader(request.user.topic(name), number)
    record = NewRecord(value, key, tuple(headers), partition)
    records, done = _route_by_key(request, name, record, is_partition_typed=is_partition_typed)
    if original and "superseded" not in form:
        _check_not_superseded(request, name, original, records)
    try:
        places = request.shared.writer.write(request.user, name, records, idempotency_key)
    except UnfinishedWrite as error:
        return _show_unfinished(request, record, error)
    partition, offset = places[0]
    if not request.user.may(Operation.READ, ResourceType.TOPIC, name):
        return Redirect(request.link(done=done))
    # The link reads uncommitted records. Otherwise an earlier open transaction in the partition
    # would hide the new record.
    record_path = f"/topics/{name}/records/{partition}/{offset}"
    return Redirect(link(record_path, uncommitted="on", done=done))


def _show_unfinished(
    request: PageRequest, record: NewRecord, error: UnfinishedWrite
) -> TemplateView:
    """Show the form again, so that sending it unchanged stores the record only once."""
    form = dict(request.form)
    if error.is_in_doubt:
        detail = (
            f"it is unknown whether the record is stored: {error.detail}. Press Produce again "
            "without a change; the record is then stored only once"
        )
        if record.key is None and record.partition is not None:
            # The choice depends on the leaders, and another partition would store a second copy.
            form["partition"] = str(record.partition)
    else:
        detail = f"{error.detail}. Press Produce again when the partition is available"
    view = show_form(replace(request, form=form))
    return replace(view, values={**view.values, "problem": Problem(error.status, detail)})


def _check_not_superseded(
    request: PageRequest, topic: str, original: _OriginalRecord, records: list[NewRecord]
) -> None:
    """Raise Problem 409 if an edited letter could replace a newer value, as a retry checks it."""
    user, failure, key = request.user, original.failure, original.record.key
    if failure is None or key is None or records[0].key != key:
        return
    if (compacted := is_compacted(user.cluster, topic)) is False:
        return
    hashed_partition = partition_for_key(key, len(user.topic(topic).partitions))
    address, uncommitted = PLACEHOLDER_BOOTSTRAP_ADDRESS, IsolationLevel.READ_UNCOMMITTED
    with (
        Reader(address, user.options) as reader,
        Reader(address, user.options, uncommitted) as uncommitted_reader,
    ):
        newest = NewestValues(reader, uncommitted_reader)
        for record in records:
            index = hashed_partition if record.partition is None else record.partition
            user.check_partition(topic, index)
            place = topic, index
            offset = failure.offset if place == (failure.topic, failure.partition) else None
            newest.watch(place, key, offset)
            # The key already has the edited value if this form was sent before.
            values = original.record.value, record.value
            try:
                if not all(
                    newest.is_superseded(place, key, value, offset, failure.timestamp_ms)
                    for value in values
                ):
                    continue
                reason = "the letter's key has a newer value, or is deleted"
                if compacted is None:
                    reason += ", and you may not see whether the topic is compacted"
            except UncheckedError as error:
                reason = (
                    f"the letter's key may have a newer value, which cannot be checked: {error}"
                )
            raise Problem(
                409,
                f"{reason}; nothing was sent; to send the record, tick 'Overwrite newer values'",
            )


def _route_by_key(
    request: PageRequest, topic: str, record: NewRecord, *, is_partition_typed: bool
) -> tuple[list[NewRecord], str]:
    """Return the records to write, and the name of the message that confirms them.

    In a compacted topic, a record goes to the partition that has its key, and a tombstone to each
    such partition. Raises Problem if the user has to choose the partition.
    """
    user, is_tombstone = request.user, record.value is None
    # An edited copy stays in the partition of its original.
    if record.key is None or (record.partition is not None and not is_tombstone):
        return [record], "produced"
    compacted = is_compacted(user.cluster, topic)
    if compacted is False:
        return [record], "produced-uncompacted" if is_tombstone else "produced"
    if is_partition_typed or len(user.topic(topic).partitions) == 1:
        return [record], "produced"
    may_read = user.may(Operation.READ, ResourceType.TOPIC, topic)
    if not is_tombstone and not (compacted and may_read):
        return [record], "produced-unchecked"
    advice = "enter the partition in the field Partition"
    if not may_read:
        raise Problem(403, f"you may not read the topic to find the key's partition; {advice}")
    deadline = time.monotonic() + KEY_SEARCH_SECONDS

    def check_time(searched: int, total: int) -> None:
        if searched < total and time.monotonic() >= deadline:
            raise ConfigError(
                f"the search for the key is not finished after {searched:,} of {total:,} offsets, "
                "and the tab Records can search all of them"
            )

    try:
        with closing(KeyIndex()) as index:
            index.read(UserTopicReader(user, topic), record.key, check_time)
            erases_nothing = is_tombstone and not index.has_value(record.key)
            partitions = index.route(record.key, is_tombstone=is_tombstone)
    except ConfigError as error:
        raise Problem(422, f"{error}; nothing was sent; {advice}") from None
    records = [replace(record, partition=partition) for partition in partitions]
    if erases_nothing:
        return records, "produced-without-key"
    return records, "produced-several" if len(records) > 1 else "produced"


def _load_record_to_edit(request: PageRequest) -> _OriginalRecord | None:
    """Read the record that the query's `copy` names. Returns None if the query has no `copy`.

    Raises Problem 409 if the form that was sent shows a record of an earlier topic.
    """
    if not (partition_and_offset := request.query.get("copy")):
        return None
    source = request.query.get("letter") or request.path["topic"]
    basis = basis_of(map(request.user.topic, (source, request.path["topic"])))
    if request.form:
        refuse_stale_form(
            request.user, request.form.get("basis", ""), "nothing was sent", "open the form again"
        )
    listing = RecordListing(request, source)
    index, _, offset = partition_and_offset.partition(":")
    record = listing.record(index, offset)
    partition: int | None = record.partition
    failure = read_failure(record.headers) if request.query.get("letter") else None
    if failure is not None:
        if not failure.has_whole_record:
            raise Problem(422, "the letter lacks a part of its record; edit the original record")
        record, partition = replace(record, headers=failure.headers), failure.partition
    data = record.value or b""
    decoded_value = listing.decoder.value(record, "auto")
    is_json_value = decoded_value.kind == "JSON"
    # `unframe` separates the schema registry's prefix from the payload.
    framed = unframe(data) if is_json_value else None
    prefix = data.removesuffix(framed.payload) if framed else b""
    value, kind = _to_form_text(data[len(prefix) :], _INVALID_IN_TEXTAREA)
    schema = {}
    if (schema_version := decoded_value.version) and not is_json_value:
        text, is_cut = decoded_value.indented(EDITABLE_VALUE_BYTES_MAX)
        if (
            not is_cut
            and not _INVALID_IN_TEXTAREA.search(text)
            and _json_encodes_to_same_value(request, schema_version, text, record)
        ):
            value, kind = text, "schema"
            schema = {"subject": schema_version.subject, "version": str(schema_version.version)}
    if record.value is None:
        kind = "null"
    elif len(value.encode()) + value.count("\n") > EDITABLE_VALUE_BYTES_MAX:
        value, kind = "", "same"
    elif is_json_value and kind == "text" and is_json(value.encode()):
        kind = "json"
    elif prefix:
        value, kind = data.hex(" "), "hex"
    key, key_kind = _to_form_text(record.key or b"", _INVALID_IN_TEXT_INPUT)
    lines = HeaderLines()
    for name, header in record.headers:
        lines.add(name, header, listing.decoder.header(name, header))
    form = {"key": key, "key_kind": key_kind, "value": _normalize_newlines(value), "kind": kind}
    form |= {"headers": lines.text, **schema}
    line_ends = set(re.findall("\r\n?|\n", value)) or {"\n"}
    line_end = line_ends.pop() if len(line_ends) == 1 else None
    return _OriginalRecord(
        record=record,
        partition=partition,
        form=form,
        header_lines=lines,
        value_text=value,
        prefix=prefix,
        line_end=line_end,
        failure=failure,
        basis=basis.text(),
    )


def _json_encodes_to_same_value(
    request: PageRequest, schema_version: Version, text: str, record: ConsumerRecord
) -> bool:
    """Return whether the JSON text encodes to the record's value.

    The JSON can lose information, such as a message's type.
    """
    if not request.user.may(Operation.READ, ResourceType.SUBJECT, schema_version.subject):
        return False
    try:
        encoder = encoder_for(
            request.user, request.shared.schemas, schema_version.subject, schema_version.version
        )
        encoded = unframe(encode(encoder, text.encode(), "the value") or b"")
    except Problem:
        return False
    if encoder.id != schema_version.id:  # the subject has become an alias
        return False
    stored = unframe(record.value or b"", record.headers)
    return encoded is not None and stored is not None and encoded.payload == stored.payload


def _to_form_text(data: bytes, refused: re.Pattern[str]) -> tuple[str, str]:
    """Return the text that shows `data` in a form field, and its kind: "text" or "hex"."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return data.hex(" "), "hex"
    return (data.hex(" "), "hex") if refused.search(text) else (text, "text")


def _parse_form_bytes(text: str, kind: str, what: str) -> bytes | None:
    if kind == "null":
        return None
    if kind == "hex":
        try:
            return bytes.fromhex(text)
        except ValueError:
            raise Problem(
                422, f"write the {what} as pairs of hex digits, such as 00 ff 1a"
            ) from None
    if kind == "json" and not is_json(text.encode()):
        raise Problem(422, f"the {what} is not JSON; correct it, or send it as text")
    return text.encode()


def _normalize_newlines(text: str) -> str:
    """Convert line breaks to LF. Browsers send every line break as CR LF."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


PAGES: Final = (
    PageDeclaration(
        "/topics/{topic}/produce", "topics", show_form, {"produce": produce}, BODY_BYTES_MAX
    ),
)
