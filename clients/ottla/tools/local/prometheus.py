"""The file with which a Prometheus on this machine scrapes a local cluster.

The folder of a cluster may contain the user's own files. So a `prometheus.yml` is replaced or
deleted only if it starts with `HEADER`.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from ottla.tools.local.folder_lock import private
from ottla.tools.local.plan import CERTIFICATES, ClusterPlan

PROMETHEUS_FILE: Final = "prometheus.yml"
HEADER: Final = "# Written at every start of 'ottla up'. Delete this line to keep your changes.\n"
ALERT_RULES_FILE: Final = Path(__file__).parents[4] / "deploy" / "prometheus" / "alerts.yml"
"""The file of alert rules. It exists in a checkout of the repository, but not in a wheel."""


def prometheus_config(plan: ClusterPlan, alert_rules: Path | None) -> str:
    """Return the text of prometheus.yml.

    Ottla's dashboards and alert rules depend only on the job name `ottla`.
    """
    targets = [address for node in plan.nodes if (address := plan.http_address(node.node_id))]
    lines = ["global:", "  scrape_interval: 5s", "  evaluation_interval: 5s"]
    if alert_rules is not None:
        lines.append(f"rule_files: [{_quoted(str(alert_rules))}]")
    lines += ["scrape_configs:", "  - job_name: ottla"]
    first = plan.nodes[0]
    if (plan.schema_registry_url(first.node_id) or "").startswith("https://"):
        # Prometheus looks for a relative path in the folder of its configuration.
        lines += ["    scheme: https", f"    tls_config: {{ca_file: {CERTIFICATES}/ca.pem}}"]
    if token := plan.node_settings(first, Path()).get("http.metrics.token"):
        lines.append(f"    authorization: {{credentials: {_quoted(str(token))}}}")
    lines += ["    static_configs:", f"      - targets: [{', '.join(map(_quoted, targets))}]"]
    return HEADER + "\n".join(lines) + "\n"


def write_prometheus_config(directory: Path, plan: ClusterPlan) -> None:
    """Write the file, unless the user has one of that name. Raises OSError if that fails."""
    path = directory / PROMETHEUS_FILE
    if path.exists() and not is_generated(path):
        return
    temporary = directory / "cluster.prometheus.new"
    with open(temporary, "w", encoding="utf-8", opener=private) as file:
        file.write(
            prometheus_config(plan, ALERT_RULES_FILE if ALERT_RULES_FILE.is_file() else None)
        )
    temporary.replace(path)


def is_generated(path: Path) -> bool:
    """Return whether the file exists and starts with `HEADER`."""
    try:
        with path.open("rb") as file:
            return file.read(len(HEADER)) == HEADER.encode()
    except OSError:
        return False


def _quoted(text: str) -> str:
    return json.dumps(text, ensure_ascii=False)  # YAML has no escapes for surrogate pairs
