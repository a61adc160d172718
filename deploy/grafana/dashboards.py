"""Generates the dashboards in dashboards/.

Run it with `python -m deploy.grafana.dashboards` or `make generate`. Grafana's JSON is long and
repetitive: panels differ only in title, expression and unit. The files are committed, and a test
regenerates and compares them. Another test runs every expression against a Prometheus that scrapes
a cluster. scope.py restricts each expression to one cluster.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

from deploy.grafana.grafana_json import to_json
from deploy.grafana.panels import (
    RATE_INTERVAL,
    Dashboard,
    Panel,
    Variable,
    counter_increase,
    only_ottla_nodes,
    quantile,
    rate,
    stat,
)

FOLDER: Final = Path(__file__).parent / "dashboards"
INSTANCE: Final = Variable("instance", "ottla_broker_unfenced", "instance")
TOPIC: Final = Variable("topic", "ottla_topic_received_bytes_total", "topic")
GROUP: Final = Variable("group", "ottla_group_lag_records", "group")
NODES_UP: Final = "(up and last_over_time(ottla_node_ready[1d]))"
"""The `up` series of the targets that were nodes within a day. Their job may scrape other programs
too.
"""
NODES_READY: Final = f"(ottla_node_ready or 0 * {NODES_UP})"
"""The readiness of each node. It is also 0 for a node that Prometheus cannot reach."""
_INSTANCE_FILTER: Final = 'instance=~"$instance"'
_TOPIC_FILTER: Final = 'topic=~"$topic"'
_GROUP_FILTER: Final = 'group=~"$group"'
_GC_RATE: Final = only_ottla_nodes(
    f"rate(python_gc_collections_total{{{_INSTANCE_FILTER}}}[{RATE_INTERVAL}])"
)

CLUSTER: Final = Dashboard(
    "cluster",
    "Ottla / Cluster",
    [
        stat("Brokers", 'max(ottla_controller_brokers{state="active"})', bad_below=1, width=2),
        stat(
            "Fenced",
            "sum(max by (broker) (ottla_controller_broker_absent))"
            ' or max(ottla_controller_brokers{state="fenced"})',
            bad_from=1,
            width=2,
            help="Brokers that are fenced, or that have replicas and are not registered.",
        ),
        stat("Active controllers", "sum(ottla_controller_active)", bad_below=1, bad_from=2),
        stat(
            "Absent controllers",
            "sum(max by (voter) (ottla_quorum_voter_absent))",
            bad_from=1,
            help="The other controllers report them, so a pod without an address counts too.",
        ),
        stat("Partitions", "max(ottla_controller_partitions)", width=2),
        stat("Offline partitions", "max(ottla_controller_partitions_offline)", bad_from=1),
        stat("Under min ISR", "sum(ottla_partitions_under_min_isr)", bad_from=1),
        stat(
            "Nodes not ready",
            f"sum(1 - {NODES_READY})",
            bad_from=1,
            help="Includes nodes that Prometheus cannot reach.",
        ),
        stat(
            "Problems",
            "count(max by (kind) (ottla_node_problem) == 1) or 0 * count(ottla_node_ready)",
            bad_from=1,
            help="Kinds of problems that the nodes report. 'ottla doctor' explains them.",
        ),
        Panel(
            "Records in",
            [("sum(rate(ottla_topic_received_records_total[$__rate_interval]))", "in")],
            "cps",
        ),
        Panel(
            "Bytes",
            [
                (f"sum(rate(ottla_topic_received_bytes_total[{RATE_INTERVAL}]))", "from producers"),
                (f"sum(rate(ottla_topic_sent_bytes_total[{RATE_INTERVAL}]))", "to consumers"),
                (
                    f"sum(rate(ottla_topic_replication_sent_bytes_total[{RATE_INTERVAL}]))",
                    "to followers",
                ),
            ],
            "Bps",
        ),
        Panel(
            "Replicas out of sync",
            [("max(ottla_controller_partitions_under_replicated)", "partitions")],
        ),
        Panel(
            "Produce, 99th percentile",
            [
                (
                    quantile(0.99, "ottla_request_duration_seconds", "instance", 'api="Produce"'),
                    "{{instance}}",
                )
            ],
            "s",
            "From the request until its answer, the wait for the in-sync replicas included.",
        ),
        Panel(
            "ISR changes",
            [
                (f"sum(rate(ottla_topic_isr_shrinks_total[{RATE_INTERVAL}]))", "shrinks"),
                (f"sum(rate(ottla_topic_isr_expands_total[{RATE_INTERVAL}]))", "expands"),
            ],
            "cps",
        ),
        Panel(
            "Errors in answers", [(rate("ottla_request_errors_total", "error"), "{{error}}")], "cps"
        ),
        Panel("Leaders", [('ottla_partitions{role="leader"}', "{{instance}}")]),
        Panel("Ready nodes", [(NODES_READY, "{{instance}}")]),
        Panel(
            "Nodes that Prometheus reaches",
            [(NODES_UP, "{{instance}}")],
        ),
        Panel(
            "Failed authentications",
            [
                (
                    rate("ottla_authentications_total", "listener, mechanism", 'result="failure"'),
                    "{{listener}} {{mechanism}}",
                )
            ],
            "cps",
            "Clients with a wrong password, a wrong token or an unknown user.",
        ),
        Panel(
            "Refused requests",
            [
                (
                    rate("ottla_request_errors_total", "api", 'error=~".+_AUTHORIZATION_FAILED"'),
                    "{{api}}",
                ),
                (
                    f"sum(rate(ottla_audit_lost_entries_total[{RATE_INTERVAL}]))",
                    "lost audit entries",
                ),
            ],
            "cps",
            "The client lacks a right.",
        ),
        Panel(
            "Days until certificates expire",
            [
                (
                    "(ottla_certificate_expiry_timestamp_seconds - time()) / 86400",
                    "{{instance}} {{purpose}}",
                )
            ],
        ),
        Panel(
            "Archive: age of the restore point",
            [("time() - max(ottla_archive_restore_point_timestamp_seconds)", "age")],
            "s",
            "A restore loses what was written in this time. Empty without an archive.",
            width=6,
        ),
        Panel("Archive: upload lag", [("max(ottla_remote_copy_lag_records)", "records")], width=6),
        Panel(
            "Archive: bytes",
            [
                (f"sum(rate(ottla_remote_copy_bytes_total[{RATE_INTERVAL}]))", "uploaded"),
                (f"sum(rate(ottla_remote_fetch_bytes_total[{RATE_INTERVAL}]))", "downloaded"),
            ],
            "Bps",
            width=6,
        ),
        Panel(
            "Archive: requests",
            [
                (f"sum(rate(ottla_archive_requests_total[{RATE_INTERVAL}]))", "all"),
                (f"sum(rate(ottla_archive_errors_total[{RATE_INTERVAL}]))", "failed"),
                (
                    f"sum(rate(ottla_archive_cache_misses_total[{RATE_INTERVAL}]))",
                    "misses of the cache",
                ),
            ],
            "cps",
            width=6,
        ),
        Panel(
            "Mirrors: lag in time",
            [("max by (link) (ottla_mirror_lag_seconds)", "{{link}}")],
            "s",
            "A failover loses what was written in this time. A gap means that it is unknown.",
        ),
        Panel(
            "Mirrors: lag in records", [("max by (link) (ottla_mirror_lag_records)", "{{link}}")]
        ),
        Panel(
            "Mirrors: topics",
            [("max by (link, state) (ottla_mirror_topics)", "{{link}} {{state}}")],
        ),
    ],
)

BROKER: Final = Dashboard(
    "broker",
    "Ottla / Broker",
    [
        Panel(
            "Utilization",
            [
                (f"ottla_broker_utilization_ratio{{{_INSTANCE_FILTER}}}", "{{instance}}"),
                (
                    f"ottla_broker_cpu_wait_ratio{{{_INSTANCE_FILTER}}}",
                    "{{instance}} waits for a core",
                ),
            ],
            "percentunit",
            "Near 100 %, more load raises the latency. If the broker waits for a core, give it "
            "more CPU. Otherwise raise linger.ms of producers, or add brokers.",
        ),
        Panel(
            "Event loop lag, mean",
            [
                (
                    rate("ottla_event_loop_lag_seconds_sum", "instance", _INSTANCE_FILTER)
                    + " / "
                    + rate("ottla_event_loop_lag_seconds_count", "instance", _INSTANCE_FILTER),
                    "{{instance}}",
                )
            ],
            "s",
            "A fully busy broker still serves more, in larger batches. This delay then grows.",
        ),
        Panel(
            "Busiest clients",
            [
                (
                    f"topk(10, ottla_client_utilization_ratio{{{_INSTANCE_FILTER}}})",
                    "{{instance}} {{user}} {{client_id}}",
                )
            ],
            "percentunit",
            "A line without a client is all other work. A secure cluster names clients only with "
            "http.metrics.token. The quota request_percentage limits a client.",
        ),
        Panel(
            "Requests", [(rate("ottla_requests_total", "api", _INSTANCE_FILTER), "{{api}}")], "cps"
        ),
        Panel(
            "Duration of requests, 99th percentile",
            [
                (
                    quantile(0.99, "ottla_request_duration_seconds", "api", _INSTANCE_FILTER),
                    "{{api}}",
                )
            ],
            "s",
            "A Fetch waits for records as long as its client asked.",
        ),
        Panel(
            "Errors in answers",
            [
                (
                    rate("ottla_request_errors_total", "api, error", _INSTANCE_FILTER),
                    "{{api}} {{error}}",
                )
            ],
            "cps",
        ),
        Panel("Connections", [(f"ottla_connections{{{_INSTANCE_FILTER}}}", "{{instance}}")]),
        Panel(
            "Waiting requests", [(f"ottla_requests_waiting{{{_INSTANCE_FILTER}}}", "{{instance}}")]
        ),
        Panel(
            "Clients made to pause",
            [(rate("ottla_client_throttles_total", "quota", _INSTANCE_FILTER), "{{quota}}")],
            "cps",
        ),
        Panel(
            "Event loop lag, 99th percentile",
            [
                (
                    quantile(0.99, "ottla_event_loop_lag_seconds", "instance", _INSTANCE_FILTER),
                    "{{instance}}",
                )
            ],
            "s",
            "A late event loop delays every client and every heartbeat of the broker.",
        ),
        Panel(
            "Event loop stalls",
            [(counter_increase("ottla_event_loop_stalls_total", _INSTANCE_FILTER), "{{instance}}")],
            "short",
            "Half a second and longer.",
        ),
        Panel(
            "CPU",
            [
                (
                    only_ottla_nodes(
                        f"rate(process_cpu_seconds_total{{{_INSTANCE_FILTER}}}[{RATE_INTERVAL}])"
                    ),
                    "{{instance}}",
                )
            ],
            "percentunit",
            "Of one core: a broker uses one.",
        ),
        Panel(
            "Memory",
            [
                (
                    only_ottla_nodes(f"process_resident_memory_bytes{{{_INSTANCE_FILTER}}}"),
                    "{{instance}}",
                )
            ],
            "bytes",
        ),
        Panel(
            "Open files",
            [(only_ottla_nodes(f"process_open_fds{{{_INSTANCE_FILTER}}}"), "{{instance}}")],
        ),
        Panel(
            "Garbage collections",
            [(f"sum by (generation) ({_GC_RATE})", "generation {{generation}}")],
            "cps",
        ),
        Panel(
            "Free disk space",
            [
                (
                    f"ottla_log_directory_free_bytes{{{_INSTANCE_FILTER}}}",
                    "{{instance}} {{directory}}",
                )
            ],
            "bytes",
        ),
        Panel(
            "Mean time of a log's sync",
            [
                (
                    f"{rate('ottla_log_flush_seconds_total', 'instance', _INSTANCE_FILTER)} / "
                    f"{rate('ottla_log_flushes_total', 'instance', _INSTANCE_FILTER)}",
                    "{{instance}}",
                )
            ],
            "s",
        ),
        Panel(
            "Deleted by retention",
            [
                (
                    rate("ottla_retention_deleted_bytes_total", "instance", _INSTANCE_FILTER),
                    "{{instance}}",
                )
            ],
            "Bps",
        ),
        Panel(
            "Compaction",
            [
                (
                    rate("ottla_compaction_read_bytes_total", "instance", _INSTANCE_FILTER),
                    "{{instance}} read",
                ),
                (
                    rate("ottla_compaction_written_bytes_total", "instance", _INSTANCE_FILTER),
                    "{{instance}} written",
                ),
            ],
            "Bps",
        ),
        Panel(
            "Damage",
            [
                (
                    f"ottla_damage_recent_places{{{_INSTANCE_FILTER}}}",
                    "{{instance}} {{directory}}, in 30 days",
                ),
                (
                    f"sum by (instance) (ottla_damaged_ranges{{{_INSTANCE_FILTER}}})",
                    "{{instance}} not repaired",
                ),
            ],
            help="Damaged ranges and files. 'ottla scrub status' names the ranges.",
        ),
        Panel(
            "Time since the last scrub",
            [(f"ottla_scrub_age_seconds{{{_INSTANCE_FILTER}}}", "{{instance}} {{directory}}")],
            "s",
        ),
        Panel(
            "Lag of followers",
            [
                (
                    f"ottla_follower_lag_max_records{{{_INSTANCE_FILTER}}}",
                    "{{instance}} → broker {{follower}}",
                )
            ],
            help="In the partition where it is most.",
        ),
        Panel(
            "Replicas",
            [(f"sum by (role) (ottla_partitions{{{_INSTANCE_FILTER}}})", "{{role}}")],
        ),
    ],
    [INSTANCE],
)

TOPICS: Final = Dashboard(
    "topic",
    "Ottla / Topic",
    [
        Panel(
            "Records in",
            [(rate("ottla_topic_received_records_total", "topic", _TOPIC_FILTER), "{{topic}}")],
            "cps",
        ),
        Panel(
            "Records out",
            [(rate("ottla_topic_sent_records_total", "topic", _TOPIC_FILTER), "{{topic}}")],
            "cps",
        ),
        Panel(
            "Mean size of a record",
            [
                (
                    f"{rate('ottla_topic_received_bytes_total', 'topic', _TOPIC_FILTER)} / "
                    f"{rate('ottla_topic_received_records_total', 'topic', _TOPIC_FILTER)}",
                    "{{topic}}",
                )
            ],
            "bytes",
        ),
        Panel(
            "Bytes in",
            [(rate("ottla_topic_received_bytes_total", "topic", _TOPIC_FILTER), "{{topic}}")],
            "Bps",
        ),
        Panel(
            "Bytes out",
            [(rate("ottla_topic_sent_bytes_total", "topic", _TOPIC_FILTER), "{{topic}}")],
            "Bps",
        ),
        Panel(
            "Size of one replica",
            [
                (
                    f"sum by (topic) (max by (topic, partition) "
                    f"(ottla_partition_size_bytes{{{_TOPIC_FILTER}}}))",
                    "{{topic}}",
                )
            ],
            "bytes",
        ),
        Panel(
            "Records kept",
            [
                (
                    "max by (topic, partition) "
                    f"(ottla_partition_log_end_offset{{{_TOPIC_FILTER}}}) - "
                    "max by (topic, partition) "
                    f"(ottla_partition_log_start_offset{{{_TOPIC_FILTER}}})",
                    "{{topic}}-{{partition}}",
                )
            ],
        ),
        Panel(
            "Lag of the slowest replica",
            [
                (
                    "max by (topic, partition) "
                    f"(ottla_partition_replica_lag_records{{{_TOPIC_FILTER}}})",
                    "{{topic}}-{{partition}}",
                )
            ],
        ),
        Panel(
            "ISR changes",
            [
                (
                    rate("ottla_topic_isr_shrinks_total", "topic", _TOPIC_FILTER),
                    "{{topic}} shrinks",
                ),
                (
                    rate("ottla_topic_isr_expands_total", "topic", _TOPIC_FILTER),
                    "{{topic}} expands",
                ),
            ],
            "cps",
        ),
    ],
    [TOPIC],
)

GROUPS: Final = Dashboard(
    "group",
    "Ottla / Groups and transactions",
    [
        Panel(
            "Lag",
            [
                (
                    f"max by (group, topic) (ottla_group_lag_records{{{_GROUP_FILTER}}})",
                    "{{group}} {{topic}}",
                )
            ],
            help="Told by the group's coordinator, of partitions that it has a replica of.",
        ),
        Panel(
            "Partitions that the lag leaves out",
            [
                (
                    "max by (group, topic) "
                    f"(ottla_group_lag_unknown_partitions{{{_GROUP_FILTER}}})",
                    "{{group}} {{topic}}",
                )
            ],
        ),
        Panel("Groups", [("sum by (type, state) (ottla_groups)", "{{type}} {{state}}")]),
        Panel("Members", [("sum(ottla_group_members)", "members")]),
        Panel("Rebalances", [(rate("ottla_group_rebalances_total", "cause"), "{{cause}}")], "cps"),
        Panel("Commits", [(rate("ottla_group_offset_commits_total", "kind"), "{{kind}}")], "cps"),
        Panel(
            "Coordinators that load",
            [
                (
                    'sum by (topic) (ottla_coordinator_partitions{state="loading"})',
                    "{{topic}}",
                )
            ],
        ),
        Panel(
            "Time to load, 99th percentile",
            [
                (
                    "histogram_quantile(0.99, sum by (le, topic) "
                    "(ottla_coordinator_load_duration_seconds_bucket))",
                    "{{topic}}",
                )
            ],
            "s",
            "Of all loads since the brokers began.",
        ),
        Panel(
            "Failed loads",
            [(rate("ottla_coordinator_load_failures_total", "topic"), "{{topic}}")],
            "cps",
        ),
        Panel("Transactions", [("sum by (state) (ottla_transactions)", "{{state}}")]),
        Panel(
            "Oldest open transaction",
            [
                ("max(ottla_transactions_oldest_open_seconds)", "age"),
                (
                    "max(ottla_partitions_open_transaction_silent_seconds)",
                    "longest silence in a partition",
                ),
            ],
            "s",
        ),
        Panel(
            "Ends of transactions",
            [
                ("sum(ottla_transactions_marker_backlog)", "waiting for markers"),
                (f"sum({counter_increase('ottla_transactions_timed_out_total')})", "timed out"),
            ],
        ),
    ],
    [GROUP],
)


def _queue_panel(title: str, expression: str, unit: str = "short", text: str = "") -> Panel:
    return Panel(title, [(expression, "{{group}} {{topic}}")], unit, text)


def _queue_rate_panel(title: str, metric: str, text: str = "") -> Panel:
    return _queue_panel(title, rate(metric, "group, topic", _GROUP_FILTER), "cps", text)


QUEUES: Final = Dashboard(
    "queue",
    "Ottla / Queues",
    [
        _queue_panel(
            "Lag",
            f"sum by (group, topic) (ottla_share_lag_records{{{_GROUP_FILTER}}})",
            text="Unfinished records of share groups, including those in flight.",
        ),
        _queue_panel(
            "In flight", f"sum by (group, topic) (ottla_share_in_flight_records{{{_GROUP_FILTER}}})"
        ),
        _queue_rate_panel("Acquired", "ottla_share_acquired_records_total"),
        _queue_rate_panel("Accepted", "ottla_share_acknowledged_records_total"),
        _queue_rate_panel("Released", "ottla_share_released_records_total"),
        _queue_rate_panel("Rejected", "ottla_share_rejected_records_total"),
        _queue_rate_panel(
            "Lock time-outs",
            "ottla_share_lock_timeout_records_total",
            "Workers hang, or need longer than share.record.lock.duration.ms.",
        ),
        _queue_rate_panel(
            "Given up at the delivery limit", "ottla_share_delivery_limit_records_total"
        ),
        Panel(
            "Dead letters of all groups",
            [
                (f"sum(rate(ottla_share_dead_letter_records_total[{RATE_INTERVAL}]))", "written"),
                (
                    f"sum(rate(ottla_share_dead_letter_skipped_records_total[{RATE_INTERVAL}]))",
                    "skipped",
                ),
                (
                    f"sum(rate(ottla_share_dead_letter_retries_total[{RATE_INTERVAL}]))",
                    "retried writes",
                ),
            ],
            "cps",
        ),
    ],
    [Variable("group", "ottla_share_lag_records", "group")],
)

CONTROLLER: Final = Dashboard(
    "controller",
    "Ottla / Controller",
    [
        Panel("Active controller", [("ottla_controller_active", "{{instance}}")]),
        Panel(
            "Absent controllers",
            [("max by (voter) (ottla_quorum_voter_absent)", "controller {{voter}}")],
        ),
        Panel("Term", [("ottla_quorum_term", "{{instance}}")]),
        Panel("Elections", [(counter_increase("ottla_quorum_elections_total"), "{{instance}}")]),
        Panel("Knows a leader", [("ottla_quorum_has_leader", "{{instance}}")]),
        Panel("Last applied", [("ottla_quorum_last_applied", "{{instance}}")]),
        Panel("Not yet applied", [("ottla_quorum_unapplied_entries", "{{instance}}")]),
        Panel(
            "Commands", [(rate("ottla_quorum_proposals_total", "instance"), "{{instance}}")], "cps"
        ),
        Panel(
            "Mean time of a command",
            [
                (
                    f"{rate('ottla_quorum_proposal_seconds_total', 'instance')} / "
                    f"{rate('ottla_quorum_proposals_total', 'instance')}",
                    "{{instance}}",
                )
            ],
            "s",
        ),
        Panel(
            "Commands that failed",
            [(rate("ottla_quorum_proposal_failures_total", "instance"), "{{instance}}")],
            "cps",
        ),
        Panel("Brokers", [("max by (state) (ottla_controller_brokers)", "{{state}}")]),
        Panel(
            "Partitions",
            [
                ("max(ottla_controller_partitions_offline)", "offline"),
                ("max(ottla_controller_partitions_under_replicated)", "under-replicated"),
                ("max(ottla_controller_partitions_led_elsewhere)", "not led by the preferred"),
            ],
        ),
        Panel("Healing", [("max by (state) (ottla_healing_state)", "{{state}}")]),
        Panel(
            "Healing has yet to copy", [("max(ottla_healing_remaining_bytes)", "bytes")], "bytes"
        ),
        Panel(
            "Metadata that brokers lack",
            [
                (
                    "scalar(max(ottla_metadata_applied_offset)) - ottla_metadata_applied_offset",
                    "{{instance}}",
                )
            ],
        ),
    ],
)

DASHBOARDS: Final = (CLUSTER, BROKER, TOPICS, GROUPS, QUEUES, CONTROLLER)


def main() -> None:
    for dashboard in DASHBOARDS:
        (FOLDER / f"{dashboard.name}.json").write_text(to_json(dashboard), "utf-8")


if __name__ == "__main__":
    main()
