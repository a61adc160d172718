"""The dashboard of the load, process and disks of brokers."""

from __future__ import annotations

from typing import Final

from deploy.grafana.panels import (
    RATE_INTERVAL,
    Dashboard,
    Panel,
    Variable,
    growth,
    highest,
    mean,
    only_ottla_nodes,
    percentile_99,
    rate,
    total,
)

_CHOSEN: Final = 'instance=~"$instance"'
_NODE: Final = "{{instance}}"
_DIRECTORY: Final = "{{instance}} {{directory}}"
_SYNC_TARGET: Final = _DIRECTORY + " {{target}}"
_ROUND_COUNT: Final = "ottla_sync_round_duration_seconds_count"
_NO_SYNCS: Final = "No replica waited for a sync in this time"
_NO_REQUESTS: Final = "No client sent a request to these brokers"


def _chosen(metric: str) -> str:
    return f"{metric}{{{_CHOSEN}}}"


def _process_rate(counter: str) -> str:
    return only_ottla_nodes(f"rate({_chosen(counter)}[{RATE_INTERVAL}])")


_LOAD: Final = (
    Panel(
        "Utilization",
        [
            highest(_chosen("ottla_broker_utilization_ratio"), _NODE),
            highest(_chosen("ottla_broker_cpu_wait_ratio"), "{{instance}} waits for a core"),
        ],
        "Use of the event loop or of the CPU quota. Normal: below 70 %. If the broker waits for a "
        "core, give it more CPU. Otherwise raise linger.ms of producers, or add brokers.",
        "percentunit",
    ),
    Panel(
        "Event loop lag, mean",
        [
            mean(
                "ottla_event_loop_lag_seconds_sum",
                "ottla_event_loop_lag_seconds_count",
                _NODE,
                _CHOSEN,
            )
        ],
        "A fully busy broker still serves more, in larger batches, but this delay grows. Normal: "
        "below 10 ms. Otherwise see 'Utilization'.",
        "s",
    ),
    Panel(
        "Busiest clients",
        [
            highest(
                f"topk(10, {_chosen('ottla_client_utilization_ratio')})",
                "{{instance}} {{user}} {{client_id}}",
            )
        ],
        "A line without a client is all other work. A secure cluster names clients only with "
        "http.metrics.token. Normal: no client dominates a busy broker. The quota "
        "request_percentage limits a client.",
        "percentunit",
    ),
    Panel(
        "Requests",
        [rate("ottla_requests_total", "{{api}}", _CHOSEN)],
        "Normal: mostly Produce and Fetch. If another API leads, look for a client that "
        "reconnects or retries in a loop.",
        "cps",
        _NO_REQUESTS,
    ),
    Panel(
        "Duration of requests, 99th percentile",
        [percentile_99("ottla_request_duration_seconds", "{{api}}", _CHOSEN)],
        "Normal: steady. A Fetch waits for records, and a JoinGroup for members. If other APIs "
        "slow down, check the utilization and the disks.",
        "s",
        _NO_REQUESTS,
    ),
    Panel(
        "Errors in responses",
        [rate("ottla_request_errors_total", "{{api}} {{error}}", _CHOSEN)],
        "Each partition in a response counts. Normal: short bursts when leaders or groups change. "
        "If an error lasts, run 'ottla doctor' and read the clients' logs.",
        "cps",
        "No response had an error",
    ),
    Panel(
        "Connections",
        [highest(_chosen("ottla_connections"), _NODE)],
        "Open client connections. Normal: steady. If they keep growing, look for an application "
        "that does not close its clients.",
    ),
    Panel(
        "Waiting requests",
        [highest(_chosen("ottla_requests_waiting"), _NODE)],
        "Normal: about one Fetch for each consumer. If they grow, writes may wait for a slow "
        "follower or disk. Run 'ottla doctor'.",
    ),
    Panel(
        "Clients made to pause",
        [rate("ottla_client_throttles_total", "{{quota}}", _CHOSEN)],
        "Pauses of clients that exceeded a quota. Normal: 0. If the load is wanted, raise the "
        "quota with 'ottla quota set'.",
        "cps",
        "No client has exceeded a quota",
    ),
)

_PROCESS: Final = (
    Panel(
        "Event loop lag, 99th percentile",
        [percentile_99("ottla_event_loop_lag_seconds", _NODE, _CHOSEN)],
        "A late event loop delays every client and every heartbeat. Normal: below 100 ms. "
        "Otherwise see 'Utilization', and check the machine's load.",
        "s",
    ),
    Panel(
        "Event loop stalls",
        [growth("ottla_event_loop_stalls_total", _NODE, _CHOSEN)],
        "Delays of at least 0.5 s. Normal: 0 after the start. Otherwise check whether the machine "
        "is overloaded or swaps. The node's log has the times.",
    ),
    Panel(
        "CPU",
        [total(_process_rate("process_cpu_seconds_total"), _NODE)],
        "100 % is one core, the limit of a broker's event loop. Normal: below 70 %. Otherwise "
        "see 'Utilization'.",
        "percentunit",
    ),
    Panel(
        "Memory",
        [highest(only_ottla_nodes(_chosen("process_resident_memory_bytes")), _NODE)],
        "Resident memory of the node's main process. Normal: steady under a steady load. If it "
        "nears the limit, raise the limit or add brokers.",
        "bytes",
    ),
    Panel(
        "Open files",
        [highest(only_ottla_nodes(_chosen("process_open_fds")), _NODE)],
        "Files and connections. Normal: steady, and well below 'ulimit -n'. Otherwise raise that "
        "limit, or stop the client that leaks connections.",
    ),
    Panel(
        "Garbage collections",
        [total(_process_rate("python_gc_collections_total"), "generation {{generation}}")],
        "Normal: follows the load, and needs no action. If peaks coincide with stalls of the "
        "event loop, please report that.",
        "cps",
    ),
)

_STORAGE: Final = (
    Panel(
        "Free disk space",
        [highest(_chosen("ottla_log_directory_free_bytes"), _DIRECTORY)],
        "Normal: levels off when retention begins. If it keeps falling, enlarge the disk, move "
        "replicas or shorten the retention.",
        "bytes",
        "No log directory reports its free space",
    ),
    Panel(
        "Mean time of a log's sync",
        [mean("ottla_log_flush_seconds_total", "ottla_log_flushes_total", _NODE, _CHOSEN)],
        "Normal: steady, and alike on equal disks. If it rises, examine the disk with 'dmesg' and "
        "'iostat -x 1'.",
        "s",
        "No log was synced in this time",
    ),
    Panel(
        "Deleted by retention",
        [rate("ottla_retention_deleted_bytes_total", _NODE, _CHOSEN)],
        "Normal: bursts, because retention deletes whole segments. If it stays 0 while a disk "
        "fills, check retention.ms and segment.ms of the largest topics.",
        "Bps",
    ),
    Panel(
        "Compaction",
        [
            rate("ottla_compaction_read_bytes_total", "{{instance}} read", _CHOSEN),
            rate("ottla_compaction_written_bytes_total", "{{instance}} written", _CHOSEN),
        ],
        "Normal: bursts that write less than they read. If it stays 0 while a compacted topic "
        "grows, run 'ottla doctor'.",
        "Bps",
    ),
    Panel(
        "Damage",
        [
            highest(_chosen("ottla_damage_recent_places"), _DIRECTORY + ", in 30 days"),
            total(_chosen("ottla_damaged_ranges"), "{{instance}} not repaired"),
        ],
        "Damaged ranges and files. Normal: 0. 'ottla scrub status' names the ranges. Replace a "
        "disk that keeps damaging data.",
    ),
    Panel(
        "Time since the last scrub",
        [highest(_chosen("ottla_scrub_age_seconds"), _DIRECTORY)],
        "Normal: below twice ottla.scrub.interval.ms, so two weeks by default. Otherwise run "
        "'ottla scrub status'.",
        "s",
    ),
    Panel(
        "Lag of followers",
        [highest(_chosen("ottla_follower_lag_max_records"), "{{instance}} → broker {{follower}}")],
        "The most records that a follower lacks in one partition of this leader. Normal: near 0. "
        "If it grows, check that the follower runs, then its disk and network.",
        if_empty="These brokers lead no partition with a follower",
    ),
    Panel(
        "Replicas",
        [total(_chosen("ottla_partitions"), "{{role}}")],
        "Replicas on the chosen brokers, by role. Normal: alike on each broker. Otherwise run "
        "'ottla reassign rebalance'.",
    ),
)

_SYNCS: Final = (
    Panel(
        "Time of a round of syncs, 99th percentile",
        [percentile_99("ottla_sync_round_duration_seconds", _SYNC_TARGET, _CHOSEN)],
        "A round syncs the journal, or the files of its logs. Normal: a few milliseconds for the "
        "journal on an SSD. If it rises, examine the disk with 'iostat -x 1'.",
        "s",
        _NO_SYNCS,
        width=6,
    ),
    Panel(
        "Synced logs, by journal or own files",
        [rate("ottla_sync_round_logs_total", _SYNC_TARGET, _CHOSEN)],
        "Normal: small appends use the journal, and large ones their own files. If the journal "
        "stays at 0 under small appends, run 'ottla doctor'.",
        "cps",
        width=6,
    ),
    Panel(
        "Logs in a round of syncs, mean",
        [mean("ottla_sync_round_logs_total", _ROUND_COUNT, _SYNC_TARGET, _CHOSEN)],
        "Normal: grows with the number of busy partitions. If rounds of files have many logs and "
        "are slow, use a faster disk or add disks.",
        if_empty=_NO_SYNCS,
        width=6,
    ),
    Panel(
        "Bytes in a round of the journal, mean",
        [
            mean(
                "ottla_journal_appended_bytes_total",
                _ROUND_COUNT,
                _DIRECTORY,
                _CHOSEN + ', target!="files"',
            )
        ],
        "Normal: follows the load, with at most 64 KiB for each log. If it grows under a steady "
        "load, check the time of a round.",
        "bytes",
        "No log used the journal in this time",
        width=6,
    ),
)

BROKER: Final = Dashboard(
    "broker",
    "Ottla / Broker",
    [*_LOAD, *_PROCESS, *_SYNCS, *_STORAGE],
    [Variable("instance", "ottla_broker_unfenced", "instance")],
)
