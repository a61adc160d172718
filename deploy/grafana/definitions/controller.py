"""The dashboard of the quorum, and of the cluster as the active controller sees it."""

from __future__ import annotations

from typing import Final

from deploy.grafana.panels import CollapsedRow, Dashboard, Panel, growth, highest, mean, rate

_NODE: Final = "{{instance}}"
_NO_ACTIVE_CONTROLLER: Final = "No controller is active"

_PANELS: Final = (
    Panel(
        "Active controller",
        [highest("ottla_controller_active", _NODE)],
        "Normal: 1 on exactly one controller. If all show 0, start a majority of the controllers "
        "and check the network between them.",
    ),
    Panel(
        "Absent controllers",
        [highest("ottla_quorum_voter_absent", "controller {{voter}}")],
        "1 for a voter that does not respond. Normal: 0. Start it, or run "
        "'ottla quorum remove-voter' if it is gone for good.",
    ),
    Panel(
        "Term",
        [highest("ottla_quorum_term", _NODE)],
        "Each election raises the Raft term. Normal: flat, and equal on all controllers. If it "
        "keeps rising, check their network, disks and CPU.",
    ),
    Panel(
        "Elections",
        [growth("ottla_quorum_elections_total", _NODE)],
        "Normal: 0, except when the active controller stops. If they repeat, check the "
        "controllers' network, disks and CPU.",
    ),
    Panel(
        "Knows a leader",
        [highest("ottla_quorum_has_leader", _NODE)],
        "Normal: 1 on each controller. A controller at 0 reaches no leader of the quorum. Run "
        "'ottla quorum describe'.",
    ),
    Panel(
        "Last applied",
        [highest("ottla_quorum_last_applied", _NODE)],
        "Index of the last applied log entry. Normal: equal on all controllers. If one stays "
        "behind, check its disk and network.",
    ),
    Panel(
        "Not yet applied",
        [highest("ottla_quorum_unapplied_entries", _NODE)],
        "Committed log entries that a controller has not applied. Normal: 0. If they grow, check "
        "its CPU and disk, and run 'ottla doctor'.",
    ),
    Panel(
        "Commands",
        [rate("ottla_quorum_proposals_total", _NODE)],
        "Metadata changes. Normal: near 0, with bursts when topics or brokers change. If it stays "
        "high, see 'ISR changes' in 'Ottla / Cluster'.",
        "cps",
    ),
    Panel(
        "Mean time of a command",
        [mean("ottla_quorum_proposal_seconds_total", "ottla_quorum_proposals_total", _NODE)],
        "From proposing a metadata change to applying it. Normal: well below a second. Otherwise "
        "check the disks of metadata.log.dir and the network.",
        "s",
        "The metadata did not change in this time",
    ),
    Panel(
        "Commands that failed",
        [rate("ottla_quorum_proposal_failures_total", _NODE)],
        "Metadata changes that were refused or whose result is unknown. Normal: 0, except around "
        "an election. If they continue, run 'ottla doctor'.",
        "cps",
    ),
    Panel(
        "Brokers",
        [highest("ottla_controller_brokers", "{{state}}")],
        "Registered brokers. Normal: all are active. Start a fenced broker, or run "
        "'ottla broker remove' if it is gone for good.",
        if_empty=_NO_ACTIVE_CONTROLLER,
    ),
    Panel(
        "Partitions",
        [
            highest("ottla_controller_partitions_offline", "offline"),
            highest("ottla_controller_partitions_under_replicated", "under-replicated"),
            highest("ottla_controller_partitions_led_elsewhere", "not led by the preferred"),
        ],
        "Normal: 0, except during a restart. If a line stays up, run 'ottla doctor'.",
        if_empty=_NO_ACTIVE_CONTROLLER,
    ),
    Panel(
        "Metadata that brokers lack",
        [
            highest(
                "scalar(max(ottla_metadata_applied_offset)) - ottla_metadata_applied_offset", _NODE
            )
        ],
        "Offsets behind the best informed broker. Normal: 0, with short peaks because scrapes "
        "differ in time. If a broker stays behind, check its connection to the controllers.",
    ),
)

_HEALING: Final = (
    Panel(
        "Healing",
        [highest("ottla_healing_state", "{{state}}")],
        "1 for the current state. Normal: idle, or off without ottla.healing.enable. If it is "
        "blocked, run 'ottla healing status'.",
        if_empty=_NO_ACTIVE_CONTROLLER,
    ),
    Panel(
        "Healing has yet to copy",
        [highest("ottla_healing_remaining_bytes", "bytes")],
        "Of its current moves. Normal: 0 or falling. If it does not fall, run "
        "'ottla healing status'.",
        "bytes",
        _NO_ACTIVE_CONTROLLER,
    ),
)

CONTROLLER: Final = Dashboard(
    "controller", "Ottla / Controller", _PANELS, rows=[CollapsedRow("Healing", _HEALING)]
)
