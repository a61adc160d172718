"""The dashboard of share groups."""

from __future__ import annotations

from typing import Final

from deploy.grafana.panels import Dashboard, Panel, Variable, rate, total

_CHOSEN: Final = 'group=~"$share_group"'
_GROUP_AND_TOPIC: Final = "{{group}} {{topic}}"
_NO_WORKER: Final = "No worker of such a share group has fetched"


def _rate_panel(title: str, counter: str, text: str) -> Panel:
    return Panel(title, [rate(counter, _GROUP_AND_TOPIC, _CHOSEN)], text, "cps", _NO_WORKER)


_PANELS: Final = (
    Panel(
        "Lag",
        [total(f"ottla_share_lag_records{{{_CHOSEN}}}", _GROUP_AND_TOPIC)],
        "Records that await delivery or acknowledgement. Normal: low or falling. If it keeps "
        "growing, add workers or make them faster.",
        if_empty="No such share group reads a topic",
    ),
    Panel(
        "In flight",
        [total(f"ottla_share_in_flight_records{{{_CHOSEN}}}", _GROUP_AND_TOPIC)],
        "Records that are locked for a worker. Normal: rises and falls with the load. If it stays "
        "up while none are accepted, look for workers that hang.",
        if_empty=_NO_WORKER,
    ),
    _rate_panel(
        "Acquired",
        "ottla_share_acquired_records_total",
        "Deliveries, repeated ones included. Normal: equal to 'Accepted'. If it is higher, see "
        "'Released', 'Rejected' and 'Lock time-outs'.",
    ),
    _rate_panel(
        "Accepted",
        "ottla_share_acknowledged_records_total",
        "Records that workers finished. Normal: the topic's records in. If it is 0 despite a lag, "
        "check the workers with 'ottla group describe'.",
    ),
    _rate_panel(
        "Released",
        "ottla_share_released_records_total",
        "Records that workers released, or held when their session ended. Normal: near 0. "
        "Otherwise read the workers' logs.",
    ),
    _rate_panel(
        "Rejected",
        "ottla_share_rejected_records_total",
        "Records that workers refused for good. Normal: 0. Otherwise read the workers' logs, or "
        "the group's dead-letter topic.",
    ),
    _rate_panel(
        "Lock time-outs",
        "ottla_share_lock_timeout_records_total",
        "Normal: 0. Otherwise workers hang, or you must raise share.record.lock.duration.ms.",
    ),
    _rate_panel(
        "Given up at the delivery limit",
        "ottla_share_delivery_limit_records_total",
        "Records whose last permitted delivery failed. Normal: 0. Otherwise read the workers' "
        "logs, or the group's dead-letter topic.",
    ),
    Panel(
        "Dead letters of all groups",
        [
            rate("ottla_share_dead_letter_records_total", "written"),
            rate("ottla_share_dead_letter_skipped_records_total", "skipped"),
            rate("ottla_share_dead_letter_retries_total", "retried writes"),
        ],
        "Normal: 0. If writes are retried, check that the dead-letter topic exists and "
        "accepts writes. The broker's log names the group.",
        "cps",
    ),
)

QUEUES: Final = Dashboard(
    "queue",
    "Ottla / Queues",
    _PANELS,
    [Variable("share_group", "ottla_share_lag_records", "group")],
)
