"""The dashboard of the traffic, size and replication of topics."""

from __future__ import annotations

from typing import Final

from deploy.grafana.panels import Dashboard, Panel, Switch, Variable, highest, mean, rate, total

INTERNAL_TOPICS: Final = "__consumer_offsets|__share_group_state|__transaction_state"
"""A pattern of exact names, because users' topics may begin with underscores too."""
NO_TOPICS: Final = "The cluster has no topics"

_NOT_HIDDEN: Final = 'topic!~"$internal_topics"'
_CHOSEN: Final = f'topic=~"$topic", {_NOT_HIDDEN}'
_PARTITION: Final = "{{topic}}-{{partition}}"
_NO_MATCH: Final = "No topic matches the variables"


def _of_partitions(metric: str) -> str:
    """Return an expression for the highest value among the replicas of each chosen partition."""
    return f"max by (topic, partition) ({metric}{{{_CHOSEN}}})"


_PANELS: Final = (
    Panel(
        "Records in",
        [rate("ottla_topic_received_records_total", "{{topic}}", _CHOSEN)],
        "Records from producers. Normal: follows your load. After a sudden drop, check the "
        "producers, and the errors in 'Ottla / Cluster'.",
        "cps",
        _NO_MATCH,
    ),
    Panel(
        "Records out",
        [rate("ottla_topic_sent_records_total", "{{topic}}", _CHOSEN)],
        "Offsets sent to consumers. Normal: the records in, once for each group. If it is lower, "
        "check the lag of the groups.",
        "cps",
        _NO_MATCH,
    ),
    Panel(
        "Mean size of a record",
        [
            mean(
                "ottla_topic_received_bytes_total",
                "ottla_topic_received_records_total",
                "{{topic}}",
                _CHOSEN,
            )
        ],
        "After compression, with a share of the batch's header. Normal: steady. After a jump, "
        "check the producers' payloads, compression and linger.ms.",
        "bytes",
        "No producer wrote to these topics in this time",
    ),
    Panel(
        "Bytes in",
        [rate("ottla_topic_received_bytes_total", "{{topic}}", _CHOSEN)],
        "Bytes from producers, which each replica stores. Normal: follows your load. If it "
        "rises for good, check that the disks fit the retention.",
        "Bps",
        _NO_MATCH,
    ),
    Panel(
        "Bytes out",
        [rate("ottla_topic_sent_bytes_total", "{{topic}}", _CHOSEN)],
        "Bytes to consumers. Normal: the bytes in, once for each group. If a consumer that reads "
        "old records harms others, limit it with 'ottla quota set'.",
        "Bps",
        _NO_MATCH,
    ),
    Panel(
        "Size of one replica",
        [total(_of_partitions("ottla_partition_size_bytes"), "{{topic}}")],
        "The largest replica of each partition, summed. Normal: levels off when retention or "
        "compaction begins. Otherwise check retention.ms and retention.bytes.",
        "bytes",
        _NO_MATCH,
    ),
    Panel(
        "Records kept",
        [
            (
                f"{_of_partitions('ottla_partition_log_end_offset')} - "
                f"{_of_partitions('ottla_partition_log_start_offset')} - "
                f"({_of_partitions('ottla_partition_gap_offsets')} or "
                f"0 * {_of_partitions('ottla_partition_log_end_offset')})",
                _PARTITION,
            )
        ],
        "Offsets in the log, with markers and the gaps of compaction. Normal: alike in a topic's "
        "partitions. If one is far ahead, check the producers' keys.",
        if_empty=_NO_MATCH,
    ),
    Panel(
        "Lag of the slowest replica",
        [highest(f"ottla_partition_replica_lag_records{{{_CHOSEN}}}", _PARTITION)],
        "Records that the slowest follower lacks. Normal: near 0, or falling after a restart. If "
        "it grows, 'ottla doctor' names the broker.",
        if_empty="No partition of these topics has a leader",
    ),
    Panel(
        "ISR changes",
        [
            rate("ottla_topic_isr_shrinks_total", "{{topic}} shrinks", _CHOSEN),
            rate("ottla_topic_isr_expands_total", "{{topic}} expands", _CHOSEN),
        ],
        "Normal: 0, except during restarts and moves. If they repeat, look for an overloaded "
        "broker, disk or network.",
        "cps",
        _NO_MATCH,
    ),
)

TOPICS: Final = Dashboard(
    "topic",
    "Ottla / Topic",
    _PANELS,
    [
        # No topic's name has a space, so the second pattern matches none.
        Switch("internal_topics", {"hide": INTERNAL_TOPICS, "show": "no topic"}),
        Variable("topic", f"ottla_topic_received_bytes_total{{{_NOT_HIDDEN}}}", "topic"),
    ],
)
