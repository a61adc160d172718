"""`ottla txn list | describe | producers | find-hanging | abort`.

A transaction is *hanging* if it is open in a partition, but no coordinator will ever end it
(KIP-664). Consumers with read_committed cannot read past it.
"""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Annotated, Any

import typer

from ottla.cli.options import common
from ottla.cli.options.common import BootstrapOption, JsonOption
from ottla.cli.options.names import NamesOption, print_names
from ottla.cli.options.safeguards import DryRunOption, ExecuteOption, is_executed
from ottla.cli.options.units import offset, seconds
from ottla.cli.terminal.output import print_json, print_table, say, suggest, visible
lazy from ottla.client.admin import Admin
lazy from ottla.client.inspection.hanging_transactions import hanging_transactions
lazy from ottla.client.transactions import ActiveProducer, has_hidden_owner
lazy from ottla.core.errors import ErrorCode, ProtocolError

app = typer.Typer(no_args_is_help=True)

OLDER_SECONDS = 900.0
"""The default of --older-than. It equals the default of transaction.max.timeout.ms."""

TopicOption = Annotated[
    str | None, typer.Option("--topic", metavar="TOPIC", help="Default: all topics.")
]
PartitionOption = Annotated[
    int | None, typer.Option("--partition", min=0, help="Default: all partitions of the topic.")
]
RequiredTopicOption = Annotated[str, typer.Option("--topic", metavar="TOPIC")]


@app.callback()
def txn() -> None:
    """Show transactions, and abort hanging ones."""


@app.command(name="list")
def list_(
    state: Annotated[
        list[str] | None,
        typer.Option(
            "--state",
            metavar="STATE",
            help="Only transactions in this state, for example Ongoing. Repeatable.",
        ),
    ] = None,
    longer_than: Annotated[
        float,
        typer.Option(
            "--longer-than",
            parser=seconds,
            metavar="SECONDS",
            help="Only transactions open for longer than this, for example 60 or 15m.",
        ),
    ] = 0,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
    names_only: NamesOption = False,
) -> None:
    """List the transactional ids of all brokers.

    Examples:

      ottla txn list

      ottla txn list --state Ongoing --longer-than 60
    """
    duration_ms = round(longer_than * 1000) or -1
    with common.admin(bootstrap) as admin:
        listings = admin.list_transactions(state or [], duration_ms)
    if names_only:
        print_names((listing.transactional_id for listing in listings), json_output=json_output)
        return
    if json_output:
        print_json(
            [
                {
                    "transactional_id": listing.transactional_id,
                    "coordinator": listing.coordinator_id,
                    "producer_id": listing.producer_id,
                    "state": listing.state,
                }
                for listing in listings
            ]
        )
        return
    print_table(
        ["Transactional id", "#Coordinator", "#Producer id", "State"],
        [
            [
                listing.transactional_id,
                str(listing.coordinator_id),
                str(listing.producer_id),
                listing.state,
            ]
            for listing in listings
        ],
    )


@app.command()
def describe(
    transactional_id: Annotated[str, typer.Argument(metavar="TRANSACTIONAL_ID")],
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the transaction of a transactional id.

    Example:

      ottla txn describe transfers-1
    """
    with common.admin(bootstrap) as admin:
        transaction = admin.describe_transaction(transactional_id)
    if json_output:
        print_json(
            {
                "transactional_id": transaction.transactional_id,
                "coordinator": transaction.coordinator_id,
                "producer_id": transaction.producer_id,
                "producer_epoch": transaction.producer_epoch,
                "state": transaction.state,
                "timeout_ms": transaction.timeout_ms,
                "start_timestamp_ms": transaction.start_timestamp_ms,
                "partitions": [{"topic": t, "partition": p} for t, p in transaction.partitions],
            }
        )
        return
    since = (
        ""
        if transaction.start_timestamp_ms is None
        else f" since {_time_text(transaction.start_timestamp_ms)}"
    )
    say(
        f"{visible(transactional_id)} is {transaction.state}{since}; producer "
        f"{transaction.producer_id}, epoch {transaction.producer_epoch}; time-out "
        f"{transaction.timeout_ms} ms; broker {transaction.coordinator_id} is the coordinator."
    )
    if transaction.partitions:
        print_table(
            ["Topic", "#Partition"], [[t, str(p)] for t, p in sorted(transaction.partitions)]
        )


@app.command()
def producers(
    topic: RequiredTopicOption,
    partition: PartitionOption = None,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Show the producers that the leaders of a topic's partitions know.

    Example:

      ottla txn producers --topic orders --partition 0
    """
    with common.admin(bootstrap) as admin:
        active = _describe_producers(admin, topic, partition)
    _print_producers(active, json_output=json_output)


@app.command(name="find-hanging")
def find_hanging(
    topic: TopicOption = None,
    partition: PartitionOption = None,
    older_than: Annotated[
        float,
        typer.Option(
            "--older-than",
            parser=seconds,
            metavar="SECONDS",
            help=(
                "Only transactions without a record for this long. Use at least the "
                "longest transaction timeout."
            ),
        ),
    ] = OLDER_SECONDS,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Find open transactions that no coordinator will end.

    Consumers with read_committed wait for them.

    Example:

      ottla txn find-hanging --topic orders
    """
    with common.admin(bootstrap) as admin:
        active = _describe_producers(admin, topic, partition)
        hanging = admin.find_hanging_transactions(active, round(older_than * 1000))
        has_younger = not hanging and bool(admin.find_hanging_transactions(active, 0))
    _print_producers(hanging, json_output=json_output)
    if json_output:
        return
    if hanging:
        suggest(f"{len(hanging)} hang; 'ottla txn abort' ends one.")
    elif has_younger:
        suggest(
            f"No transaction has hung for {older_than:g} s, but a younger one may hang. "
            "'ottla txn abort --all-hanging' checks that, and changes nothing without --execute."
        )
    else:
        suggest("No transaction hangs.")


@app.command()
def abort(
    topic: Annotated[str | None, typer.Option("--topic", metavar="TOPIC")] = None,
    partition: Annotated[int | None, typer.Option("--partition", min=0)] = None,
    start_offset: Annotated[
        int | None,
        typer.Option(
            "--start-offset",
            metavar="OFFSET",
            parser=offset,
            help="First offset of the transaction, as 'ottla txn find-hanging' shows it.",
        ),
    ] = None,
    all_hanging: Annotated[
        bool,
        typer.Option(
            "--all-hanging",
            help="Abort every hanging transaction, in all topics or in the one that is named.",
        ),
    ] = False,
    dry_run: DryRunOption = False,
    execute: ExecuteOption = False,
    bootstrap: BootstrapOption = None,
    json_output: JsonOption = False,
) -> None:
    """Abort a hanging transaction in one partition, or all hanging transactions.

    Example:

      ottla txn abort --topic orders --partition 0 --start-offset 17 --execute
    """
    names_one = topic is not None and partition is not None and start_offset is not None
    if not (start_offset is None if all_hanging else names_one):
        raise typer.BadParameter(
            "name one transaction with --topic, --partition and --start-offset, or use "
            "--all-hanging without --start-offset"
        )
    execute = is_executed(dry_run, execute, by_default=False)
    with common.admin(bootstrap) as admin:
        # Check that the metadata is current. A coordinator that has been replaced does not know
        # about newer transactions, so a running transaction would look like a hanging one.
        admin.cluster.confirm(required=execute)
        if topic is None or partition is None or start_offset is None:
            matches = hanging_transactions(admin, _partitions(admin, topic, partition, led=True))
        else:
            matches = _hanging_transaction_at(admin, topic, partition, start_offset)
        for producer_id in sorted({producer.producer_id for producer in matches}):
            if has_hidden_owner(admin.cluster, producer_id):
                raise ProtocolError(
                    ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
                    f"producer {producer_id} may still commit this transaction; to check "
                    "that it hangs, you need the right to describe its transactional id",
                )
        if execute:
            for producer in matches:
                admin.abort_transaction(producer)
    _print_producers(matches, json_output=json_output)
    if json_output:
        return
    if not matches:
        say("No transaction hangs.")
    else:
        say("Aborted." if execute else "Nothing is changed yet: add --execute to abort it.")


def _hanging_transaction_at(
    admin: Admin, topic: str, partition: int, start_offset: int
) -> list[ActiveProducer]:
    """Return the producer whose transaction begins there. Raises ProtocolError unless it hangs."""
    matches = [
        producer
        for producer in _describe_producers(admin, topic, partition)
        if producer.transaction_start_offset == start_offset
    ]
    if not matches:
        raise ProtocolError(
            ErrorCode.INVALID_TXN_STATE,
            f"no open transaction of {topic}-{partition} begins at offset {start_offset}; "
            "'ottla txn producers' shows those that are open",
        )
    if mirror := admin.mirror_of(topic):
        raise ProtocolError(
            ErrorCode.INVALID_TXN_STATE,
            f"the link '{mirror.link}' has copied this transaction; end it at the source",
        )
    if not admin.find_hanging_transactions(matches, 0):
        raise ProtocolError(
            ErrorCode.INVALID_TXN_STATE,
            f"producer {matches[0].producer_id}'s coordinator has ended this transaction or will "
            "end it; this command only aborts hanging ones",
        )
    return matches


def _describe_producers(
    admin: Admin, topic: str | None, partition: int | None
) -> list[ActiveProducer]:
    return admin.describe_producers(_partitions(admin, topic, partition))


def _partitions(
    admin: Admin, topic: str | None, partition: int | None, *, led: bool = False
) -> list[tuple[str, int]]:
    """Return the partitions that the options select. With `led`, only those that have a leader."""
    if partition is not None and topic is None:
        raise typer.BadParameter("a partition belongs to a topic: name it with --topic")
    topics = admin.list_topics(internal=True) if topic is None else [admin.describe_topic(topic)]
    return [
        (description.name, p.index)
        for description in topics
        for p in description.partitions
        if partition in (None, p.index) and not (led and p.leader_id is None)
    ]


def _print_producers(active: list[ActiveProducer], *, json_output: bool) -> None:
    if json_output:
        print_json([_producer_json(producer) for producer in active])
        return
    print_table(
        ["Topic", "#Partition", "#Producer id", "#Epoch", "#Open since offset", "Last record"],
        [
            [
                producer.topic,
                str(producer.partition),
                str(producer.producer_id),
                str(producer.producer_epoch),
                "-"
                if producer.transaction_start_offset is None
                else str(producer.transaction_start_offset),
                _time_text(producer.last_timestamp_ms),
            ]
            for producer in active
        ],
    )


def _producer_json(producer: ActiveProducer) -> dict[str, Any]:
    return {
        "topic": producer.topic,
        "partition": producer.partition,
        "producer_id": producer.producer_id,
        "producer_epoch": producer.producer_epoch,
        "coordinator_epoch": producer.coordinator_epoch,
        "last_timestamp_ms": producer.last_timestamp_ms,
        "transaction_start_offset": producer.transaction_start_offset,
    }


def _time_text(timestamp_ms: int) -> str:
    if timestamp_ms < 0:
        return "-"
    return datetime.fromtimestamp(timestamp_ms / 1000, UTC).isoformat(timespec="seconds")
