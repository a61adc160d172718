"""Waits for the open transactions that hide records from a read "to the end".

The end of such a read is each partition's high watermark at its start. With `read_committed`, a
fetch stops at the last stable offset, which is the first record of the oldest open transaction.
Acknowledged records of other producers may lie behind it. A read that stopped there would omit them
and still succeed, so it first waits until the last stable offset has reached its end.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Final

from ottla.client.connections.cluster import Cluster
from ottla.client.connections.leaders import TopicPartition, partition_subject
from ottla.client.consuming.offsets import list_offsets
from ottla.client.errors import DeadlineError
from ottla.client.model import IsolationLevel, OffsetSpec
from ottla.client.options import ignore

WAIT_MS: Final = 75_000
"""How long a command waits by default.

That outlasts the transaction of a crashed producer: `transaction.timeout.ms` is 60 s by default,
and a Kafka broker looks for expired transactions every 10 s.
"""
_SILENT_MS: Final = 500
"""A shorter wait is not reported. A busy topic nearly always has a transaction that soon ends."""
_CHECK_INTERVAL_MS: Final = 100


class OpenTransactionError(DeadlineError):
    """A transaction has stayed open for the whole wait, and hides records."""


def high_watermarks(
    cluster: Cluster, partitions: Iterable[TopicPartition]
) -> dict[TopicPartition, int]:
    listed = list_offsets(cluster, dict.fromkeys(partitions, OffsetSpec.LATEST))
    return {key: end.offset or 0 for key, end in listed.items()}


def hidden_offsets(
    cluster: Cluster, ends: Mapping[TopicPartition, int]
) -> dict[TopicPartition, range]:
    """Return the offsets below `ends` that open transactions hide.

    Partitions without such offsets are absent.
    """
    wanted = dict.fromkeys(ends, OffsetSpec.LATEST)
    stable = list_offsets(cluster, wanted, IsolationLevel.READ_COMMITTED)
    hidden = {key: range(stable[key].offset or 0, end) for key, end in ends.items()}
    return {key: offsets for key, offsets in hidden.items() if offsets}


def describe_hidden(hidden: Mapping[TopicPartition, range]) -> str:
    """Return a sentence about a result of `hidden_offsets`, which must not be empty."""
    first = min(hidden)
    others = f", and in {len(hidden) - 1:,} more" if len(hidden) > 1 else ""
    return (
        f"an open transaction hides the records from offset {hidden[first].start} on in "
        f"{partition_subject(*first)}{others}"
    )


def wait_until_stable(
    cluster: Cluster,
    ends: Mapping[TopicPartition, int],
    wait_ms: int = WAIT_MS,
    *,
    advice: str = "'ottla txn list' shows it",
    on_wait: Callable[[str], None] = ignore,
) -> None:
    """Wait until no transaction is open below `ends`, which must not exceed the high watermarks.

    Transactions that begin at or after `ends` cause no wait. `on_wait` receives one message, unless
    the wait is short. Raises OpenTransactionError after `wait_ms`; its text ends with `advice`.
    """
    began_ms, is_reported = cluster.now_ms(), False
    while hidden := hidden_offsets(cluster, ends):
        waited_ms = cluster.now_ms() - began_ms
        if waited_ms >= wait_ms:
            raise OpenTransactionError(
                f"{describe_hidden(hidden)}, and has not ended within {wait_ms / 1000:g} s; "
                f"{advice}"
            )
        if waited_ms >= _SILENT_MS and not is_reported:
            is_reported = True
            on_wait(f"Waiting up to {wait_ms / 1000:g} s, because {describe_hidden(hidden)}.")
        ends = {key: offsets.stop for key, offsets in hidden.items()}
        cluster.pause(_CHECK_INTERVAL_MS)
