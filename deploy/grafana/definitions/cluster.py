"""The home dashboard: the present state of a cluster, its traffic and its optional features."""

from __future__ import annotations

from typing import Final

from deploy.grafana.definitions.topic import INTERNAL_TOPICS, NO_TOPICS
from deploy.grafana.panels import CollapsedRow, Dashboard, Panel, highest, percentile_99, rate, stat

_NODES_UP: Final = "(up and last_over_time(ottla_node_ready[1d]))"
"""The `up` series of the targets that were nodes within a day. Their job may scrape other programs
too.
"""
_NODES_READY: Final = f"(ottla_node_ready or 0 * {_NODES_UP})"
"""The readiness of each node. It is also 0 for a node that Prometheus cannot reach."""
_NOT_INTERNAL: Final = f'topic!~"{INTERNAL_TOPICS}"'
_NO_ARCHIVE: Final = "The cluster has no archive"
_NO_MIRROR_LAG: Final = "The cluster has no mirror link, or its lag is unknown"

_STATE: Final = (
    stat(
        "Brokers",
        'max(ottla_controller_brokers{state="active"})',
        "Active brokers, as the active controller counts them. Normal: all that you run. If one "
        "is missing, run 'ottla status'.",
        bad_below=1,
    ),
    stat(
        "Fenced",
        "sum(max by (broker) (ottla_controller_broker_absent))"
        ' or max(ottla_controller_brokers{state="fenced"})',
        "Brokers that are fenced, or that have replicas and are not registered. Normal: 0. Start "
        "them, or run 'ottla broker remove' for those that are gone for good.",
        bad_from=1,
    ),
    stat(
        "Active controllers",
        "sum(ottla_controller_active)",
        "Normal: 1. At 0, no leader can change, and the numbers of the active controller in this "
        "row have no report. Start a majority of the controllers.",
        bad_below=1,
        bad_from=2,
        width=3,
    ),
    stat(
        "Absent controllers",
        "sum(max by (voter) (ottla_quorum_voter_absent))",
        "Voters that do not respond to the other controllers. Normal: 0. Start them before the "
        "majority is lost. 'ottla quorum describe' names them.",
        bad_from=1,
        width=3,
    ),
    stat(
        "Partitions",
        "max(ottla_controller_partitions)",
        "All partitions, with those of internal topics. Normal: changes only with your topics. "
        "If it keeps growing, find the new topics with 'ottla topic list'.",
    ),
    stat(
        "Offline partitions",
        "max(ottla_controller_partitions_offline)",
        "Partitions without a leader, which serve no client. Normal: 0. Start the brokers that "
        "'ottla doctor' names.",
        bad_from=1,
        width=3,
    ),
    stat(
        "Under-replicated",
        "max(ottla_controller_partitions_under_replicated)",
        "Partitions with a replica out of sync. Normal: 0, except during a restart. Run "
        "'ottla doctor' before you stop another broker.",
        bad_from=1,
        width=3,
    ),
    stat(
        "Under min ISR",
        "sum(ottla_partitions_under_min_isr)",
        "Partitions that refuse writes with acks=all. Normal: 0. Bring back the replicas that "
        "'ottla doctor' names.",
        bad_from=1,
    ),
    stat(
        "Nodes not ready",
        f"sum(1 - {_NODES_READY})",
        "Includes nodes that Prometheus cannot reach. Normal: 0. The graph 'Ready nodes' names "
        "them, and /health/ready on a node gives its reasons.",
        bad_from=1,
    ),
)
_PROBLEMS: Final = stat(
    "Problems",
    " + ".join(
        [
            "(count(max by (kind) (ottla_node_problem) == 1) or 0 * count(ottla_node_ready))",
            "(sum(ottla_controller_active) != bool 1 or vector(1))",
            *(
                f"(({panel.targets[0][0]}) > bool 0 or vector(0))"
                for panel in _STATE
                if panel.bad_from == 1
            ),
        ]
    ),
    "The faults that this row shows, plus the kinds of problems that nodes report, such as a full "
    "disk. One cause can count several times. Normal: 0. Run 'ottla doctor'.",
    bad_from=1,
)

_GRAPHS: Final = (
    Panel(
        "Records in",
        [rate("ottla_topic_received_records_total", "in", _NOT_INTERNAL)],
        "Records from producers, without internal topics. Normal: follows your load. After a "
        "sudden drop, check the errors and your producers.",
        "cps",
        NO_TOPICS,
    ),
    Panel(
        "Bytes",
        [
            rate("ottla_topic_received_bytes_total", "from producers", _NOT_INTERNAL),
            rate("ottla_topic_sent_bytes_total", "to consumers", _NOT_INTERNAL),
            rate("ottla_topic_replication_sent_bytes_total", "to followers", _NOT_INTERNAL),
        ],
        "Without internal topics. Normal: each follower and each group receives what producers "
        "send. A peak is a catch-up or a move. Find its topic in 'Ottla / Topic'.",
        "Bps",
        NO_TOPICS,
    ),
    Panel(
        "Under-replicated partitions",
        [highest("ottla_controller_partitions_under_replicated", "partitions")],
        "Partitions with a replica out of sync. Normal: 0, or falling after a restart. If it "
        "stays up, 'ottla doctor' names the broker.",
        if_empty="No controller is active",
    ),
    Panel(
        "Produce, 99th percentile",
        [percentile_99("ottla_request_duration_seconds", "{{instance}}", 'api="Produce"')],
        "Includes the wait for the in-sync replicas. Normal: steady, and alike on all brokers. If "
        "it rises, check utilization, disks and followers in 'Ottla / Broker'.",
        "s",
        "No producer wrote in this time",
    ),
    Panel(
        "ISR changes",
        [
            rate("ottla_topic_isr_shrinks_total", "shrinks"),
            rate("ottla_topic_isr_expands_total", "expands"),
        ],
        "Normal: 0, except during restarts and moves. If they repeat, look for an overloaded "
        "broker, disk or network.",
        "cps",
        NO_TOPICS,
    ),
    Panel(
        "Errors in responses",
        [rate("ottla_request_errors_total", "{{error}}")],
        "Each partition in a response counts. Normal: short bursts when leaders or groups change. "
        "If an error lasts, find its API in 'Ottla / Broker'.",
        "cps",
        "No response had an error",
    ),
    Panel(
        "Leaders",
        [highest('ottla_partitions{role="leader"}', "{{instance}}")],
        "Partitions that each broker leads. Normal: about equal. If they stay unequal, run "
        "'ottla reassign rebalance'.",
    ),
    Panel(
        "Ready nodes",
        [highest(_NODES_READY, "{{instance}}")],
        "Normal: 1 for each node. At 0, the node is unreachable, or its /health/ready gives the "
        "reasons.",
    ),
    Panel(
        "Nodes that Prometheus reaches",
        [highest(_NODES_UP, "{{instance}}")],
        "Normal: 1 for each node. At 0, check the node's process, and read the error on "
        "Prometheus' page of targets.",
    ),
)

_SECURITY: Final = (
    Panel(
        "Failed authentications",
        [rate("ottla_authentications_total", "{{listener}} {{mechanism}}", 'result="failure"')],
        "Clients with a wrong password, a wrong token or an unknown user. Normal: 0. The broker's "
        "log has their addresses.",
        "cps",
        "No SASL authentication has failed",
    ),
    Panel(
        "Refused requests",
        [
            rate("ottla_request_errors_total", "{{api}}", 'error=~".+_AUTHORIZATION_FAILED"'),
            rate("ottla_audit_lost_entries_total", "lost audit entries"),
        ],
        "Requests of clients that lack a right. Normal: 0. Turn on the audit log to find the "
        "user. 'ottla acl test' explains the decision.",
        "cps",
    ),
    Panel(
        "Days until certificates expire",
        [
            highest(
                "(ottla_certificate_expiry_timestamp_seconds - time()) / 86400",
                "{{instance}} {{purpose}}",
            )
        ],
        "Normal: above 14. Replace the certificate's files in time. The node reads them without a "
        "restart.",
        if_empty="No node uses TLS",
    ),
)

_ARCHIVE: Final = (
    Panel(
        "Archive: age of the restore point",
        [("time() - max(ottla_archive_restore_point_timestamp_seconds)", "age")],
        "A restore loses what was written in this time. Normal: up to about "
        "ottla.archive.lag.max.ms. If it keeps growing, run 'ottla backup status'.",
        "s",
        "The cluster has no archive, or no restore point",
        width=6,
    ),
    Panel(
        "Archive: upload lag",
        [highest("ottla_remote_copy_lag_records", "records")],
        "Offsets still to be archived after the last round of uploads. Normal: steady. If it "
        "keeps growing, run 'ottla backup status'.",
        if_empty=_NO_ARCHIVE,
        width=6,
    ),
    Panel(
        "Archive: bytes",
        [
            rate("ottla_remote_copy_bytes_total", "uploaded"),
            rate("ottla_remote_fetch_bytes_total", "downloaded"),
        ],
        "Normal: uploads follow the producers. If downloads stay high, look for a group that "
        "reads old records.",
        "Bps",
        _NO_ARCHIVE,
        width=6,
    ),
    Panel(
        "Archive: requests",
        [
            rate("ottla_archive_requests_total", "all"),
            rate("ottla_archive_errors_total", "failed"),
            rate("ottla_archive_cache_misses_total", "misses of the cache"),
        ],
        "Normal: none fail. Otherwise check the store, its rate limits and the broker's "
        "credentials. The broker's log has the errors.",
        "cps",
        _NO_ARCHIVE,
        width=6,
    ),
)

_MIRRORS: Final = (
    Panel(
        "Mirrors: lag in time",
        [highest("ottla_mirror_lag_seconds", "{{link}}")],
        "A failover loses what was written in this time. Normal: near 0. If it grows, or is "
        "unknown and leaves a gap, run 'ottla mirror status'.",
        "s",
        _NO_MIRROR_LAG,
    ),
    Panel(
        "Mirrors: lag in records",
        [highest("ottla_mirror_lag_records", "{{link}}")],
        "Offsets that the source has and the copy lacks. Normal: low, or falling during the first "
        "copy. If it grows, run 'ottla mirror status'.",
        if_empty=_NO_MIRROR_LAG,
    ),
    Panel(
        "Mirrors: topics",
        [highest("ottla_mirror_topics", "{{link}} {{state}}")],
        "Normal: all are mirroring until you promote them. 'ottla mirror status' explains why a "
        "topic has stopped.",
        if_empty="The cluster has no mirror link",
    ),
)

CLUSTER: Final = Dashboard(
    "cluster",
    "Ottla / Cluster",
    [*_STATE, _PROBLEMS, *_GRAPHS],
    rows=[
        CollapsedRow("Security", _SECURITY),
        CollapsedRow("Archive", _ARCHIVE),
        CollapsedRow("Mirrors", _MIRRORS),
    ],
)
