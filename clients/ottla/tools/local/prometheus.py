"""The files with which a Prometheus on this machine scrapes a local cluster."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from ottla.tools.local.monitoring_files import (
    ALERTS_FILE,
    PROMETHEUS_FILE,
    delete_unedited,
    shipped_files,
    write_unless_edited,
)
from ottla.tools.local.plan import CERTIFICATES, ClusterPlan

HEADER: Final = "# 'ottla up' updates this file until you edit it.\n"
_OLD_HEADER: Final = (
    "# Written at every start of 'ottla up'. Delete this line to keep your changes.\n"
)
"""Earlier releases recorded no checksums, and marked their file with this line."""


def prometheus_config(plan: ClusterPlan) -> str:
    """Return the text of prometheus.yml.

    Ottla's dashboards and alert rules depend only on the job name `ottla`.
    """
    targets = [address for node in plan.nodes if (address := plan.http_address(node.node_id))]
    lines = ["global:", "  scrape_interval: 5s", "  evaluation_interval: 5s"]
    # Prometheus looks for a relative path in the folder of its configuration.
    lines += [f"rule_files: [{ALERTS_FILE}]", "scrape_configs:", "  - job_name: ottla"]
    first = plan.nodes[0]
    if (plan.schema_registry_url(first.node_id) or "").startswith("https://"):
        lines += ["    scheme: https", f"    tls_config: {{ca_file: {CERTIFICATES}/ca.pem}}"]
    if token := plan.node_settings(first, Path()).get("http.metrics.token"):
        lines.append(f"    authorization: {{credentials: {_quoted(str(token))}}}")
    lines += ["    static_configs:", f"      - targets: [{', '.join(map(_quoted, targets))}]"]
    return HEADER + "\n".join(lines) + "\n"


def write_prometheus_config(directory: Path, plan: ClusterPlan) -> list[str]:
    """Write prometheus.yml, the rules and the dashboards, and return warnings about edited files.

    Raises ConfigError or OSError if that fails.
    """
    files = {**shipped_files(), PROMETHEUS_FILE: prometheus_config(plan).encode()}
    _delete_config_of_earlier_release(directory)
    return write_unless_edited(directory, files, 0o600)


def delete_prometheus_config(directory: Path) -> None:
    """Delete the files of `write_prometheus_config` that the user has not edited."""
    _delete_config_of_earlier_release(directory)
    delete_unedited(directory)


def is_generated(path: Path, header: str = HEADER) -> bool:
    """Return whether the file exists and starts with `header`."""
    try:
        with path.open("rb") as file:
            return file.read(len(header)) == header.encode()
    except OSError:
        return False


def _delete_config_of_earlier_release(directory: Path) -> None:
    if is_generated(directory / PROMETHEUS_FILE, _OLD_HEADER):
        (directory / PROMETHEUS_FILE).unlink()


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)  # YAML has no escapes for surrogate pairs
