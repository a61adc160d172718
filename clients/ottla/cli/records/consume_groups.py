"""`ottla consume` as a member of a consumer group or a share group."""

from __future__ import annotations

from ottla.cli.records.consume_session import Session, new_consumer, polls, wait_for_transactions
from ottla.cli.terminal.output import flush, note
lazy from ottla.client.administration.group_admin import committed_offsets
lazy from ottla.client.consuming.open_transactions import high_watermarks
lazy from ottla.client.share_consumer import MAX_RECORDS, ShareConsumer


def consume_in_group(session: Session, group: str, *, from_beginning: bool, to_end: bool) -> None:
    """Print records as a member of a consumer group.

    With `to_end`, this stops when each assigned partition has reached the high watermark that it
    had at the start.
    """
    reads_stored = from_beginning or to_end
    if not reads_stored and not committed_offsets(session.cluster, group):
        note(
            "The group is new, or its offsets have expired, so it reads only new records. "
            "--from-beginning reads the stored ones too."
        )
    end_offsets: dict[tuple[str, int], int] = {}
    if to_end:
        partitions = [
            (topic, partition.index)
            for topic in session.topics.names
            for partition in session.cluster.topic(topic).partitions
        ]
        end_offsets = high_watermarks(session.cluster, partitions)
        wait_for_transactions(session, end_offsets)
    with new_consumer(session, group, "earliest" if reads_stored else "latest") as consumer:
        consumer.subscribe(session.topics.names)
        for records in polls(session, consumer.poll):
            for record in records:
                session.show(record)
            flush()
            # A committed offset may be outside of the log. It counts once the leader accepts it.
            positions, accepted = consumer.positions(), consumer.high_watermarks()
            if to_end and all(
                key in accepted and positions[key] >= end_offsets.get(key, 0)
                for key in consumer.assignment()
            ):
                return
            if not to_end and session.topics.refresh():
                consumer.subscribe(session.topics.names)
    # The end was not reached. Raise this after the consumer has committed the printed records.
    if to_end and session.interrupted:
        raise KeyboardInterrupt


def consume_shared(session: Session, group: str) -> None:
    """Print records as a member of a share group, and accept each one after it is printed."""
    with ShareConsumer(
        session.target.bootstrap, group=group, options=session.cluster.options
    ) as consumer:
        consumer.subscribe(session.topics.names)
        for records in polls(session, consumer.poll, MAX_RECORDS):
            for record in records:
                session.show(record, delivery_count=record.delivery_count)
                flush()
                consumer.accept(record)
            if unconfirmed := consumer.commit():
                note(
                    f"The broker did not confirm {len(unconfirmed)} of the printed records; they "
                    "may be delivered again."
                )
            if session.topics.refresh():
                consumer.subscribe(session.topics.names)
