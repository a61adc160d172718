"""The labels that each shipped scrape configuration gives to the nodes, read from its files.

Each function returns the targets of one cluster. `name` separates it from other clusters in the way
that the manual describes: as the job, as the namespace or as the chart's release.
"""

from __future__ import annotations

import contextlib
import json
import re
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

import yaml

from deploy.helm.render import render
from ottla.tools.local.plan import ClusterPlan, plan_ports
from ottla.tools.local.prometheus import prometheus_config
from tests.support.client.command_line import run_in_process
from tests.support.paths import ROOT

Labels = dict[str, str]
RULE_FILES: Final = [
    ROOT / "deploy/prometheus" / name for name in ("alerts.yml", "kafka_names.yml")
]


@dataclass(frozen=True, slots=True)
class Targets:
    nodes: list[Labels]
    honor_labels: bool = False
    rule_files: tuple[Path, ...] = tuple(RULE_FILES)

    @property
    def shared(self) -> Labels:
        """The labels in which all nodes agree."""
        return dict(set.intersection(*({*labels.items()} for labels in self.nodes)))

    def of_node(self, node_id: int) -> Labels:
        """Return the labels for node 1, 2 or 3. They cover the first and the last kind of node."""
        return self.nodes[(0, -1, 1)[node_id - 1]]

    def attach(self, node_id: int, own: Mapping[str, str]) -> Labels:
        """Return the labels with which Prometheus stores a sample that has the labels `own`."""
        target = self.of_node(node_id)
        if self.honor_labels:
            return {**target, **own}
        renamed = {f"exported_{key}" if key in target else key: own[key] for key in own}
        return target | renamed


def compose(name: str, folder: Path) -> Targets:
    return _of_job((ROOT / "deploy/prometheus/prometheus.yml").read_text("utf-8"), name, folder)


def up(name: str, folder: Path) -> Targets:
    return _of_job(prometheus_config(ClusterPlan("id", plan_ports(3, 9092))), name, folder)


def deploy(name: str, folder: Path) -> Targets:
    with contextlib.chdir(folder):
        run_in_process("deploy", "init", "a", "b", "c", "--archive", "/mnt/backup", code=0)
    page = (ROOT / "docs/deploy/machines.md").read_text("utf-8")
    (config,) = re.findall(r"(?s)```yaml\n(scrape_configs:.*?)```", page)
    return _of_job(config, name, folder / "ottla-cluster/clients")


def manifests(name: str, folder: Path) -> Targets:
    base = ROOT / "deploy/kubernetes"
    files = ["base/brokers.yaml", "base/controllers.yaml", "monitoring/pod-monitor.yaml"]
    resources = [
        resource for file in files for resource in yaml.safe_load_all((base / file).read_bytes())
    ]
    return _of_pod_monitor(resources, namespace=name)


def chart(name: str, folder: Path) -> Targets:
    monitoring = {"podMonitor": True, "alerts": True, "kafkaNames": True}
    resources = render({"monitoring": monitoring}, release=name)
    files = []
    for (kind, rule_name), resource in resources.items():
        if kind == "PrometheusRule":
            files.append(folder / f"{rule_name}.yml")
            files[-1].write_text(json.dumps(resource["spec"]), "utf-8")
    return replace(_of_pod_monitor(resources.values(), "streams"), rule_files=tuple(files))


CONFIGURATIONS: Final[dict[str, Callable[[str, Path], Targets]]] = {
    function.__name__: function for function in (compose, up, deploy, manifests, chart)
}


def _of_job(config: str, name: str, folder: Path) -> Targets:
    (job,) = yaml.safe_load(config)["scrape_configs"]
    assert not [key for key in job if "relabel" in key], "teach this function the relabeling"
    groups = [*job.get("static_configs", ())]
    for discovery in job.get("file_sd_configs", ()):
        for file in discovery["files"]:
            groups += json.loads((folder / file).read_bytes())
    nodes = [
        {"job": name, "instance": target, **group.get("labels", {})}
        for group in groups
        for target in group["targets"]
    ]
    return Targets(nodes, job.get("honor_labels", False))


def _of_pod_monitor(resources: Iterable[Any], namespace: str) -> Targets:
    """Return the targets that the Prometheus Operator makes of a PodMonitor."""
    resources = [*resources]
    (monitor,) = (found["spec"] for found in resources if found["kind"] == "PodMonitor")
    (endpoint,) = monitor["podMetricsEndpoints"]
    known = {"jobLabel", "selector", "podMetricsEndpoints", "port", "path", "interval"}
    unknown = {*monitor, *endpoint} - known - {"authorization"}
    assert not unknown, f"teach this function the labels that {unknown} add"
    nodes = []
    for pods in (found for found in resources if found["kind"] == "StatefulSet"):
        template = pods["spec"]["template"]
        (container,) = (
            container["name"]
            for container in template["spec"]["containers"]
            if endpoint["port"] in {port["name"] for port in container.get("ports", ())}
        )
        for number in range(2):
            pod = f"{pods['metadata']['name']}-{number}"
            nodes.append(
                {
                    "job": template["metadata"]["labels"][monitor["jobLabel"]],
                    "namespace": namespace,
                    "endpoint": endpoint["port"],
                    "container": container,
                    "pod": pod,
                    "instance": f"{pod}.{namespace}:9404",
                }
            )
    return Targets(nodes)
