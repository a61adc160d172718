"""The dashboard of consumer groups, transactions and their coordinators."""

from __future__ import annotations

from typing import Final

from deploy.grafana.panels import (
    WITHOUT_NAN,
    Dashboard,
    Panel,
    Variable,
    growth,
    highest,
    rate,
    total,
)

_CHOSEN: Final = 'group=~"$group"'
_GROUP_AND_TOPIC: Final = "{{group}} {{topic}}"
_NO_MATCH: Final = "No such consumer group reads a topic"

_PANELS: Final = (
    Panel(
        "Lag",
        [highest(f"ottla_group_lag_records{{{_CHOSEN}}}", _GROUP_AND_TOPIC)],
        "Records that a group has still to read. Normal: low or falling. If it keeps growing, add "
        "consumers or make them faster. 'ottla group describe' shows the partitions.",
        if_empty=_NO_MATCH,
    ),
    Panel(
        "Oldest unread record",
        [highest(f"ottla_group_oldest_unread_seconds{{{_CHOSEN}}}", _GROUP_AND_TOPIC)],
        "How long ago it has arrived. A gap means unknown. Normal: seconds, or falling. If it "
        "keeps rising, the group has stopped or is too slow: run 'ottla group describe'.",
        "s",
        "No such consumer group has committed an offset",
    ),
    Panel(
        "Partitions that the lag leaves out",
        [highest(f"ottla_group_lag_unknown_partitions{{{_CHOSEN}}}", _GROUP_AND_TOPIC)],
        "Their end offset is not known yet, so the real lag may be higher. Normal: 0. If it stays "
        "up, look for offline partitions with 'ottla doctor'.",
        if_empty=_NO_MATCH,
    ),
    Panel(
        "Groups",
        [total("ottla_groups", "{{type}} {{state}}")],
        "All groups, by type and state. Normal: stable or empty. If a group stays in another "
        "state, find it with 'ottla group list'.",
    ),
    Panel(
        "Members",
        [total("ottla_group_members", "members")],
        "Members of all groups. Normal: changes only when you deploy or scale. If it swings, look "
        "for consumers that crash or exceed max.poll.interval.ms.",
    ),
    Panel(
        "Rebalances",
        [rate("ottla_group_rebalances_total", "{{cause}}")],
        "Of all classic groups. Normal: 0, except when you deploy or scale. If members keep "
        "expiring or leaving, read their logs.",
        "cps",
    ),
    Panel(
        "Commits",
        [rate("ottla_group_offset_commits_total", "{{kind}}")],
        "Offset commit requests of all groups. Normal: far fewer than records. Otherwise let "
        "consumers commit less often.",
        "cps",
    ),
    Panel(
        "Coordinators that load",
        [total('ottla_coordinator_partitions{state="loading"}', "{{topic}}")],
        "Partitions whose groups or transactions must wait. Normal: 0, except just after a leader "
        "changes. If it stays up, run 'ottla doctor'.",
    ),
    Panel(
        "Time to load, 99th percentile",
        [
            (
                "histogram_quantile(0.99, sum by (le, topic) "
                f"(ottla_coordinator_load_duration_seconds_bucket)){WITHOUT_NAN}",
                "{{topic}}",
            )
        ],
        "Of all loads since the brokers started. Normal: seconds at most. Otherwise check the "
        "size and the compaction of this internal topic.",
        "s",
        "No coordinator has loaded a partition",
    ),
    Panel(
        "Failed loads",
        [rate("ottla_coordinator_load_failures_total", "{{topic}}")],
        "Normal: 0. The broker retries them. If they continue, read its log.",
        "cps",
    ),
    Panel(
        "Transactions",
        [total("ottla_transactions", "{{state}}")],
        "Transactional ids, by state. Normal: about one for each transactional producer. If they "
        "keep growing, find the producers with 'ottla txn list'.",
    ),
    Panel(
        "Oldest open transaction",
        [
            highest("ottla_transactions_oldest_open_seconds", "age"),
            highest(
                "ottla_partitions_open_transaction_silent_seconds", "longest silence in a partition"
            ),
        ],
        "Consumers with read_committed wait for it. Normal: below the producers' "
        "transaction.timeout.ms. Otherwise run 'ottla txn find-hanging'.",
        "s",
    ),
    Panel(
        "Ends of transactions",
        [
            total("ottla_transactions_marker_backlog", "waiting for markers"),
            growth("ottla_transactions_timed_out_total", "timed out"),
        ],
        "Normal: near 0. If markers wait, run 'ottla doctor'. If transactions time out, look for "
        "producers that crash or hang.",
    ),
)

GROUPS: Final = Dashboard(
    "group",
    "Ottla / Groups and transactions",
    _PANELS,
    [Variable("group", "ottla_group_lag_records", "group")],
)
