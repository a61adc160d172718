"""`ottla produce TOPIC`: sends one record per line, or per element of a JSON array."""

from __future__ import annotations

import codecs
import contextlib
import os
import sys
import time
from collections.abc import Callable, Iterable, Iterator
from enum import StrEnum
from io import BufferedReader, BytesIO
from pathlib import Path
from typing import Annotated

import typer
lazy from rich.console import Console
lazy from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn, TransferSpeedColumn

from ottla.cli.options import common, units
from ottla.cli.options.common import BootstrapOption, TopicArgument
from ottla.cli.options.exclusive import exclude
from ottla.cli.options.registry import RegistryOption, encoder_of, registry_of
from ottla.cli.records.cluster_watch import ClusterWatch
from ottla.cli.records.deliveries import Deliveries
from ottla.cli.records.destination import Destination
from ottla.cli.records.json_array import InvalidArrayError, elements_of
from ottla.cli.records.key_routing import KeyRouting
from ottla.cli.records.line_input import (
    BINARY,
    MARKS,
    Form,
    InvalidLineError,
    examine,
    is_file,
    lines_of,
    whole_of,
)
from ottla.cli.records.plain_json import PlainJsonWarning
from ottla.cli.records.record_input import RecordReader
from ottla.cli.terminal.output import fail, note, print_json, say
from ottla.client.settings.target import Target, find_target
from ottla.core.errors import ConfigError, OttlaError
from ottla.core.text.terminal_input import (
    TYPED_LINE_BYTES_MAX,
    TruncatedLineError,
    standard_input,
    untruncated_input,
)
lazy from ottla.cli.records.key_field import KeyField
lazy from ottla.cli.records.topic_rules import COPY_COMPRESSIONS, TopicRules, read_topic_settings
lazy from ottla.client.connections.cluster import Cluster
lazy from ottla.client.producer import Acks, Producer
lazy from ottla.client.producing.accumulator import OnDelivery
lazy from ottla.client.transactional_producer import TransactionalProducer
lazy from ottla.record.compression import Compression
lazy from ottla.record.json_format import NewRecord

_SCHEMAS_PANEL = "Schemas"
TRANSACTION_SECONDS = 900.0
"""The time-out of a transaction. Input may be slow, so it is the maximum that brokers allow by
default (transaction.max.timeout.ms).
"""


class AcksChoice(StrEnum):
    ALL = "all"
    LEADER = "1"
    NONE = "0"


class CompressionChoice(StrEnum):
    NONE = "none"
    GZIP = "gzip"
    SNAPPY = "snappy"
    LZ4 = "lz4"
    ZSTD = "zstd"


class PartitionerChoice(StrEnum):
    """The partitioners, with librdkafka's names."""

    JAVA = "murmur2_random"
    LIBRDKAFKA = "consistent_random"


_ACKS: dict[AcksChoice, Acks] = {
    AcksChoice.ALL: "all",
    AcksChoice.LEADER: 1,
    AcksChoice.NONE: 0,
}


def produce(
    topic: TopicArgument,
    file: Annotated[
        Path | None,
        typer.Option(
            "--file",
            "-f",
            help=(
                "Read this file instead of standard input. The whole file is checked "
                "before the first record is sent."
            ),
        ),
    ] = None,
    key_separator: Annotated[
        str | None,
        typer.Option(
            "--key-separator",
            "-k",
            "-K",
            metavar="TEXT",
            help="Text between key and value, \\t for a tab. Default: records have no key. For a "
            "fixed key, use --key.",
        ),
    ] = None,
    encoding: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help=(
                "Encoding of the input, for example cp1252. Records are sent in UTF-8. "
                "'binary' sends the bytes unchanged. Default: UTF-8, or the encoding of "
                "the byte-order mark."
            ),
        ),
    ] = None,
    partition: Annotated[
        int | None,
        typer.Option(
            "--partition",
            "-p",
            min=0,
            help="Default: chosen by the key. Records without a key go to one random partition "
            "for each batch.",
        ),
    ] = None,
    acks: Annotated[
        AcksChoice,
        typer.Option(
            help="Which replicas must confirm: all in-sync replicas, only the leader, or none."
        ),
    ] = AcksChoice.ALL,
    compression: Annotated[
        CompressionChoice, typer.Option("--compression", "-z", help="How to compress the batches.")
    ] = CompressionChoice.NONE,
    transactional_id: Annotated[
        str | None,
        typer.Option(
            "--transactional-id",
            metavar="ID",
            help=(
                "Send all lines in one transaction. Consumers with read_committed see all "
                "of them or none."
            ),
        ),
    ] = None,
    bootstrap: BootstrapOption = None,
    json_output: Annotated[
        bool,
        typer.Option(
            "--json",
            help="Copy the records that 'ottla consume --json' printed, if the input is such "
            "records. Print the summary as JSON.",
        ),
    ] = False,
    key: Annotated[
        str | None, typer.Option("--key", metavar="TEXT", help="The key of all records.")
    ] = None,
    header: Annotated[
        list[str] | None,
        typer.Option(
            "--header", "-H", metavar="NAME=VALUE", help="Add a header to all records. Repeatable."
        ),
    ] = None,
    tombstone: Annotated[
        bool,
        typer.Option(
            "--tombstone",
            help="Send null values, which delete keys from a compacted topic: for --key, for each "
            "line as a key, or with --key-separator for each empty value.",
        ),
    ] = False,
    whole: Annotated[
        bool, typer.Option("--whole", help="Send the whole input as one value, unchanged.")
    ] = False,
    records: Annotated[
        bool | None,
        typer.Option(
            "--records/--lines",
            help='Whether each line is a record in JSON, such as {"key": "a", "value": "b"}, or a '
            "plain value. --lines also accepts a JSON array over several lines. "
            "Default: plain, but see --json.",
            show_default=False,
        ),
    ] = None,
    repartition: Annotated[
        bool,
        typer.Option(
            "--repartition", help="Ignore the partitions of records in JSON, and choose by key."
        ),
    ] = False,
    encode: Annotated[
        bool,
        typer.Option(
            "--encode",
            help="Values are JSON. Send them in the format of the schema of subject TOPIC-value.",
            rich_help_panel=_SCHEMAS_PANEL,
        ),
    ] = False,
    subject: Annotated[
        str | None,
        typer.Option(
            metavar="NAME", help="Like --encode, with this subject.", rich_help_panel=_SCHEMAS_PANEL
        ),
    ] = None,
    schema_version: Annotated[
        int | None,
        typer.Option(
            min=1,
            metavar="N",
            help="Like --encode, with this version. Default: the latest.",
            rich_help_panel=_SCHEMAS_PANEL,
        ),
    ] = None,
    key_subject: Annotated[
        str | None,
        typer.Option(
            metavar="NAME",
            help="Keys are JSON. Send them with the latest schema of this subject.",
            rich_help_panel=_SCHEMAS_PANEL,
        ),
    ] = None,
    registry: RegistryOption = None,
    partitioner: Annotated[
        PartitionerChoice | None,
        typer.Option(
            help="How a key chooses its partition: murmur2_random as in Java and rpk, or "
            "consistent_random as in kcat, confluent-kafka and other clients of librdkafka. "
            "Default: murmur2_random, but a compacted topic is first searched for the keys.",
            show_default=False,
        ),
    ] = None,
    array: Annotated[
        bool,
        typer.Option("--array", help="The input is one JSON array. Send each element as a record."),
    ] = False,
    key_field: Annotated[
        str | None,
        typer.Option(
            metavar="PATH",
            help="Values are JSON. Use this field of each value as its key, such as customer.id.",
        ),
    ] = None,
) -> None:
    """Send each line of standard input or of a file as a record.

    Examples:

      echo 'hello' | ottla produce orders --key alice --header source=shop

      ottla produce orders --file orders.txt --compression zstd

      ottla produce orders --file orders.json --array --key-field id

      ottla produce orders --file order.json --whole

      printf 'alice:1\\nbob:2\\n' | ottla produce scores --key-separator :

      ottla produce scores --key alice --tombstone

      echo '{"id": 7}' | ottla produce orders --encode

      ottla consume orders --to-end --json | ottla produce orders-copy --json

      ottla produce transfers --file transfers.txt --transactional-id importer
    """
    texts = {"--key-separator": key_separator, "--subject": subject, "--key-subject": key_subject}
    for option, text in (texts | {"--key-field": key_field}).items():
        if text == "":
            raise typer.BadParameter("it cannot be empty", param_hint=option)
    if encode or schema_version is not None:
        subject = subject or f"{topic}-value"
    if registry is not None and not (subject or key_subject):
        raise typer.BadParameter("add --encode to use a schema", param_hint="--registry")
    if transactional_id is not None and acks is not AcksChoice.ALL:
        raise typer.BadParameter("a transaction needs --acks all", param_hint="--acks")
    has_separator, deletes_one_key = key_separator is not None, tombstone and key is not None
    exclude(
        {"--key": key is not None, "--key-separator": has_separator, "--key-field": bool(key_field)}
    )
    exclude({"--key-field": bool(key_field), "--tombstone": tombstone})
    exclude({"--array": array, "--whole": whole, "--key-separator": has_separator})
    exclude({"--array": array, "--tombstone": tombstone})
    exclude({"--records": records, "--whole": whole, "--key-separator": has_separator})
    exclude({"--records": records, "--whole": whole, "--tombstone": tombstone})
    exclude({"--partition": partition is not None, "--repartition": repartition})
    exclude({"--file": file is not None, "--tombstone with --key": deletes_one_key})
    reader = RecordReader(
        note,
        reads_records=records,
        has_json_option=json_output,
        separator=os.fsencode(key_separator.replace("\\t", "\t")) if key_separator else None,
        key=None if key is None else os.fsencode(key),
        key_field=_parse_key_field(key_field),
        unit="element" if array else "line",
        headers=tuple(map(_parse_header, header or ())),
        partition=partition,
        repartition=repartition,
        tombstone=tombstone,
    )
    form = Form(_parse_encoding(encoding))
    started = time.monotonic()
    target = find_target(bootstrap)
    if subject or key_subject:
        client = registry_of(target, registry)
        reader.value_encoder = encoder_of(client, subject, schema_version) if subject else None
        reader.key_encoder = encoder_of(client, key_subject, None) if key_subject else None
    with (
        _open_input(file) as (source, size),
        contextlib.nullcontext(source) if deletes_one_key else untruncated_input(source) as stream,
        common.admin(target) as admin,
        contextlib.closing(
            KeyRouting(
                admin.cluster,
                topic,
                searches=partition is None and partitioner is None,
                has_one_key=key is not None or whole,
            )
        ) as routing,
    ):
        reader.check_rules = _read_rules(admin.cluster, topic, compression, acks).check
        checks: list[Callable[[NewRecord], None]] = []
        if not subject:
            checks.append(PlainJsonWarning(admin.cluster, target, topic).check)
        watch = ClusterWatch(admin.cluster) if subject or key_subject else None
        name = "standard input" if file is None else str(file)
        single_record: NewRecord | None = None
        # --lines confirms that the lines of an array are meant. Typed lines are never held back.
        guard = iter if records is False or stream.isatty() else reader.without_array
        try:
            if deletes_one_key:
                single_record = reader.record(None)
            elif whole:
                single_record = reader.record(
                    _read_whole_input(
                        stream, name, form.encoding, is_json=bool(subject or key_field)
                    )
                )
            elif is_file(stream) and array:
                _examine_array(stream, name, form, reader)
            elif is_file(stream):
                # Check every line of the file before anything is sent.
                form = examine(stream, name, form.encoding, reader.read, guard)
        except KeyboardInterrupt:
            fail("Ctrl-C interrupted the input; nothing was sent")
            raise
        try:
            single_record = single_record and reader.encoded(single_record)
        except ConfigError as error:
            raise ConfigError(f"the record {error}; nothing was sent") from None
        destination = Destination(admin, topic, has_fixed_partition=partition is not None)
        destination.require(reader.partitions_needed)
        if single_record is None and stream.isatty() and array:
            note("Type the array; Ctrl-D ends.")
        elif single_record is None and stream.isatty():
            note(
                f"Type a {'key' if tombstone else 'record'} in each line; Ctrl-D ends. "
                f"A line of more than {TYPED_LINE_BYTES_MAX:,} bytes needs --file."
            )
        with (
            _progress_bar(f"to {topic}", size, is_typed=stream.isatty()) as progress,
            _create_producer(
                target,
                acks,
                compression,
                transactional_id,
                partitioner or PartitionerChoice.JAVA,
            ) as producer,
        ):
            if watch is not None:
                producer.before_requests = watch.require_same_cluster
            producer.stops_at_failure = True
            deliveries = Deliveries(producer, reader.unit)
            skipped = form.trailing_empty_lines
            if single_record is not None:
                _send(producer, routing, single_record, checks)
            else:
                lines = (
                    elements_of(stream, form, deliveries.flush, progress)
                    if array
                    else guard(lines_of(stream, form, deliveries.flush, progress))
                )
                # `decided` passes the lines on, and determines whether they are records in JSON.
                lines = reader.decided(lines)
                skipped += _send_lines(
                    deliveries, destination, routing, lines, reader, stream, checks
                )
            _flush_and_commit(deliveries)
    if skipped:
        note(f"Skipped {skipped} empty line{'s' if skipped > 1 else ''}.")
    if producer.delivered:
        destination.report()
    seconds = time.monotonic() - started
    if json_output:
        print_json({"topic": topic, "records": producer.delivered, "seconds": round(seconds, 3)})
    else:
        noun = "record" if producer.delivered == 1 else "records"
        say(f"{producer.delivered} {noun} sent to {topic} in {seconds:.1f} s.")


def _read_rules(
    cluster: Cluster, topic: str, compression: CompressionChoice, acks: AcksChoice
) -> TopicRules:
    # Without a response, the producer does not learn that a record is too large.
    copy_compressions = () if acks is AcksChoice.NONE else COPY_COMPRESSIONS
    settings = read_topic_settings(cluster, topic)
    codec = Compression.named(compression.value)
    return TopicRules(settings, cluster.options.clock, codec, copy_compressions)


def _examine_array(stream: BufferedReader, name: str, form: Form, reader: RecordReader) -> None:
    """Check every element of a file, and rewind it. Raises ConfigError for the first fault."""
    start = stream.tell()
    try:
        for number, element in elements_of(stream, form):
            try:
                reader.read(number, element)
            except ConfigError as error:
                raise ConfigError(f"element {number} {error}") from None
    except ConfigError as error:
        raise ConfigError(f"{name}, {error}; nothing was sent") from None
    stream.seek(start)


def _send_lines(
    deliveries: Deliveries,
    destination: Destination,
    routing: KeyRouting,
    lines: Iterable[tuple[int, bytes]],
    reader: RecordReader,
    stream: BufferedReader,
    checks: Iterable[Callable[[NewRecord], None]],
) -> int:
    """Send the lines or the array's elements, and return how many were skipped.

    An empty line is skipped if keys or JSON are expected.
    """
    producer = deliveries.producer
    skipped = number = 0
    is_checked = is_file(stream)
    # Ctrl-C is the normal way to end typed input or an endless pipe. It is an error for a file,
    # which was not sent completely. It is also an error for piped input in a transaction, which
    # must not commit only a part of that input.
    # An array is incomplete without its end.
    must_reach_end = (
        is_checked
        or reader.unit == "element"
        or (producer.transactional_id is not None and not stream.isatty())
    )

    def failure(problem: str) -> OttlaError:
        return OttlaError(f"{problem}; {_flush_and_summarize(deliveries, reader.unit)}")

    try:
        for number, line in lines:
            try:
                record = reader.read(number, line)
            except ConfigError as error:
                raise failure(f"{reader.unit} {number} {error}") from None
            if record is None:
                skipped += 1
                continue
            if reader.reads_records:
                destination.prepare(record, producer, is_checked=is_checked)
                if record.source_topic is not None:
                    # The original may have fitted its topic only because it was compressed.
                    producer.fallback_compressions = COPY_COMPRESSIONS
            _send(producer, routing, record, checks, deliveries.reporter_for(number))
            if producer.failed:
                deliveries.flush()  # This raises, and names the lines.
    except (TruncatedLineError, InvalidArrayError, InvalidLineError) as error:
        raise failure(str(error)) from None
    except ConfigError as error:
        raise failure(f"{reader.unit} {number}: {error}") from None
    except UnicodeError as error:
        raise OttlaError(
            f"{_flush_and_summarize(deliveries, reader.unit)}; the rest cannot be decoded: {error}"
        ) from None
    except OSError as error:
        raise failure(f"cannot read the input: {error.strerror}") from None
    except KeyboardInterrupt:
        if must_reach_end or routing.is_searching:
            raise failure("Ctrl-C interrupted the input") from None
    return skipped


def _send(
    producer: Producer,
    routing: KeyRouting,
    record: NewRecord,
    checks: Iterable[Callable[[NewRecord], None]],
    on_delivery: OnDelivery | None = None,
) -> None:
    for check in checks:
        check(record)
    for partition in routing.partitions_for(record):
        producer.send(
            routing.topic,
            record.value,
            record.key,
            partition=partition,
            headers=record.headers,
            timestamp_ms=record.timestamp_ms,
            on_delivery=on_delivery,
        )


def _flush_and_commit(deliveries: Deliveries) -> None:
    deliveries.flush(is_input_read=True)
    if isinstance(deliveries.producer, TransactionalProducer):
        deliveries.producer.commit()


def _parse_header(text: str) -> tuple[str, bytes]:
    name, separator, value = text.partition("=")
    # Reject curl's form "Name: value". An "=" in such a value would be mistaken for the separator.
    if not separator or not name or ": " in name or not name.isprintable():
        raise typer.BadParameter(
            f"{text!r} is not NAME=VALUE, for example source=shop", param_hint="--header"
        )
    return name, os.fsencode(value)


def _parse_key_field(path: str | None) -> KeyField | None:
    if path is None:
        return None
    with units.usage_errors():
        return KeyField(path)


def _read_whole_input(
    stream: BufferedReader, name: str, encoding: str | None, *, is_json: bool
) -> bytes:
    if stream.isatty():
        note("Type the value; Ctrl-D ends.")
    try:
        value = whole_of(stream, encoding)
    except InvalidLineError as error:
        raise ConfigError(f"{name}, {error}; nothing was sent") from None
    except UnicodeError:
        raise ConfigError(f"{name} is not {encoding} text; nothing was sent") from None
    marked_encoding = next((candidate for mark, candidate in MARKS if value.startswith(mark)), None)
    if encoding is None and marked_encoding is not None:
        if is_json:
            return _read_whole_input(
                BufferedReader(BytesIO(value)), name, marked_encoding, is_json=True
            )
        note(
            f"warning: {name} begins with a byte-order mark, and is sent unchanged; "
            f"--encoding {marked_encoding} sends its text as plain UTF-8"
        )
    return value


def _parse_encoding(name: str | None) -> str | None:
    """Return Python's name of the encoding, or `BINARY`."""
    if name is None:
        return None
    if name.lower() == BINARY:
        return BINARY
    try:
        "".encode(name)
        return codecs.lookup(name).name
    except LookupError:
        raise typer.BadParameter(
            f"no encoding is called '{name}'", param_hint="--encoding"
        ) from None


def _create_producer(
    target: Target,
    acks: AcksChoice,
    compression: CompressionChoice,
    transactional_id: str | None,
    partitioner: PartitionerChoice,
) -> Producer:
    """Return a producer.

    With a transactional id, the producer has already begun a transaction. Closing the producer
    aborts that transaction unless it was committed.
    """
    options = common.client_options(security=target.security)
    if transactional_id is None:
        return Producer(
            target.bootstrap,
            acks=_ACKS[acks],
            compression=compression.value,
            options=options,
            partitioner=partitioner,
        )
    producer = TransactionalProducer(
        target.bootstrap,
        transactional_id=transactional_id,
        transaction_seconds=TRANSACTION_SECONDS,
        compression=compression.value,
        options=options,
        partitioner=partitioner,
    )
    producer.init_transactions()
    producer.begin()
    return producer


def _flush_and_summarize(deliveries: Deliveries, unit: str) -> str:
    """Flush the producer, and return a phrase for an error message on what was sent before the
    error.
    """
    deliveries.flush()
    producer = deliveries.producer
    if producer.transactional_id is not None:
        return "the transaction is aborted"
    if not producer.delivered:
        return "nothing was sent"
    if producer.delivered == 1:
        return f"the {unit} before it was sent"
    return f"the {producer.delivered} {unit}s before it were sent"


@contextlib.contextmanager
def _open_input(file: Path | None) -> Iterator[tuple[BufferedReader, int | None]]:
    """Yield the stream to read, and its size if that is known."""
    if file is None or str(file) == "-":
        yield standard_input(), None
        return
    try:
        stream = open(file, "rb")  # noqa: SIM115
    except OSError as error:
        raise ConfigError(f"cannot read {file}: {error.strerror}") from None
    with stream:
        yield stream, file.stat().st_size


@contextlib.contextmanager
def _progress_bar(
    description: str, size: int | None, *, is_typed: bool
) -> Iterator[Callable[[int], None]]:
    """Yield a function to call with the number of bytes read.

    It advances a progress bar, if standard error is a terminal and the input is not typed.
    """
    if is_typed or not sys.stderr.isatty():
        yield lambda count: None
        return
    with Progress(
        TextColumn(description, markup=False),
        BarColumn(),
        DownloadColumn(),
        TransferSpeedColumn(),
        console=Console(stderr=True),
        transient=True,
    ) as bar:
        task = bar.add_task("", total=size)
        yield lambda count: bar.advance(task, count)
