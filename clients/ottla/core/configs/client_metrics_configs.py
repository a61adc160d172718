"""A subscription to the metrics of clients: Kafka's names, defaults and bounds (KIP-714).

    metrics      prefixes of the metrics' names; `*` stands for all, an empty list for none
    interval.ms  how often a client sends them
    match        selector=expression; a client has to match all; without any, every client matches

A subscription has a name and is stored in the cluster's metadata. An expression must match a whole
value. The controller checks the syntax of expressions, since only it has the parser for them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from ottla.core.configs.config_spec import ConfigSpec, int_config, list_config, shown, split_list

METRICS: Final = "metrics"
INTERVAL_MS: Final = "interval.ms"
MATCH: Final = "match"
ALL_METRICS: Final = "*"
INTERVAL_MS_DEFAULT: Final = 300_000
PREFIXES_MAX: Final = 1_000
"""Maximum number of prefixes in one subscription.

The broker sends the whole list to every matching client.
"""

SELECTORS: Final = frozenset(
    {
        "client_instance_id",
        "client_id",
        "client_software_name",
        "client_software_version",
        "client_source_address",
        "client_source_port",
    }
)
"""The properties of a client that an expression can select."""


def match_entries(value: str) -> list[tuple[str, str]]:
    """Parse a `match` into (selector, expression) pairs. Raises ValueError with one sentence."""
    entries = []
    for entry in split_list(value):
        parts = [part.strip() for part in entry.split("=")]
        if len(parts) != 2:
            raise ValueError(f"'{shown(entry)}' is not written as selector=expression")
        if parts[0] not in SELECTORS:
            raise ValueError(f"'{shown(parts[0])}' is not a selector")
        entries.append((parts[0], parts[1]))
    return entries


def _match_setting_fault(entries: list[str]) -> str | None:
    try:
        match_entries(",".join(entries))
    except ValueError as error:
        return str(error)
    return None


def _metric_prefixes_fault(prefixes: list[str]) -> str | None:
    return f"{len(prefixes)} are too many" if len(prefixes) > PREFIXES_MAX else None


_ALL_CONFIGS: Final = (
    list_config(
        METRICS,
        "",
        "Prefixes of the metrics that clients send, or * for all.",
        f"a list of up to {PREFIXES_MAX} prefixes, or *",
        _metric_prefixes_fault,
    ),
    int_config(
        INTERVAL_MS,
        INTERVAL_MS_DEFAULT,
        "How often a client sends its metrics.",
        minimum=100,
        maximum=3_600_000,
    ),
    list_config(
        MATCH,
        "",
        "Clients that send metrics: all of these expressions must match. Default: every client.",
        f"a list of selector=expression; the selectors are {', '.join(sorted(SELECTORS))}",
        _match_setting_fault,
    ),
)

CLIENT_METRICS_CONFIGS: Final[Mapping[str, ConfigSpec]] = {
    config.name: config for config in _ALL_CONFIGS
}


def client_metrics_configs_fault(values: Mapping[str, str]) -> str | None:
    """Validate the settings of a metrics subscription. Return the first error message, or None."""
    for name, value in values.items():
        config = CLIENT_METRICS_CONFIGS.get(name)
        if config is None:
            return f"Unknown client metrics configuration: {shown(name)}"
        fault = config.fault(value)
        if fault is not None:
            return fault
    return None
