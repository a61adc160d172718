"""Writes the manifests of deploy/kubernetes from the chart. `make generate` runs it."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import yaml

HELM: Final = Path(__file__).parent
CHART: Final = HELM / "ottla"
KUSTOMIZE: Final = HELM.parent / "kubernetes"
_HEADER: Final = "# Written by `make generate` from deploy/helm/ottla. Change it in an overlay.\n"
_KUSTOMIZATION: Final = {"apiVersion": "kustomize.config.k8s.io/v1beta1", "kind": "Kustomization"}
_NAME_LABEL: Final = "app.kubernetes.io/name"

Resources = dict[tuple[str, str], Any]
"""Kubernetes resources, by kind and name."""


def render(values: Mapping[str, Any], *options: str, release: str = "ottla") -> Resources:
    """Return the chart's resources in the namespace `streams`.

    Raises ValueError with Helm's error message if Helm fails.
    """
    command = ["helm", "template", release, str(CHART), "-n", "streams", "--kube-version=1.34.0"]
    process = subprocess.run(
        [*command, *options, "-f", "-"],
        input=json.dumps(values, ensure_ascii=False),
        capture_output=True,
        encoding="utf-8",
    )
    if process.returncode:
        raise ValueError(process.stderr)
    resources = yaml.load_all(process.stdout, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    return {
        (resource["kind"], resource["metadata"]["name"]): resource
        for resource in resources
        if resource
    }


def files() -> dict[str, str]:
    """Return the text of each generated file, by its path in deploy/kubernetes."""
    plain, secure = _render_for_kustomize(is_secure=False), _render_for_kustomize(is_secure=True)
    settings = plain["ConfigMap", "ottla-settings"]["data"]
    version = yaml.safe_load((CHART / "Chart.yaml").read_text("utf-8"))["appVersion"]
    base = {
        "resources": ["controllers.yaml", "brokers.yaml", "network-policy.yaml"],
        "labels": [{"pairs": {_NAME_LABEL: "ottla"}, "includeSelectors": True}],
        "images": [{"name": "ottla", "newName": "ottla", "newTag": version}],
        "configMapGenerator": [
            {"name": "ottla-scripts", "files": ["certificate.sh"]},
            {"name": "ottla-settings", "literals": [*map("=".join, settings.items())]},
        ],
    }
    documents = {
        "base/kustomization.yaml": [_KUSTOMIZATION | base],
        "base/network-policy.yaml": [plain["NetworkPolicy", "ottla"]],
        "monitoring/pod-monitor.yaml": [plain["PodMonitor", "ottla"]],
        "cert-manager/certificates.yaml": [
            resource for resource in plain.values() if resource["kind"] in ("Issuer", "Certificate")
        ],
    }
    for role in ("broker", "controller"):
        documents[f"base/{role}s.yaml"] = [
            resource
            for resource in plain.values()
            if resource["metadata"].get("labels", {}).get("app.kubernetes.io/component") == role
        ]
    for file, key in {
        "secure/brokers.yaml": ("StatefulSet", "ottla-broker"),
        "secure/controllers.yaml": ("StatefulSet", "ottla-controller"),
        "secure/service.yaml": ("Service", "ottla"),
        "secure-monitoring/token.yaml": ("PodMonitor", "ottla"),
    }.items():
        documents[file] = [list(_json_patch(plain[key], secure[key]))]
    script = (CHART / "files/certificate.sh").read_text("utf-8")
    texts = {name: _to_yaml(resources) for name, resources in documents.items()}
    return {name: _HEADER + text for name, text in {**texts, "base/certificate.sh": script}.items()}


def _render_for_kustomize(*, is_secure: bool) -> Resources:
    """Render the chart without what kustomize adds: namespace, image tag and hash of the
    settings.
    """
    values = {
        "security": {"enabled": is_secure},
        "certificates": {"source": "cert-manager"},
        "monitoring": {"podMonitor": True},
    }
    resources = render(values, "-f", str(HELM / "kustomize.yaml"))
    for resource in resources.values():
        resource["metadata"].pop("namespace", None)
        if resource["kind"] == "StatefulSet":
            pod = resource["spec"]["template"]
            del pod["metadata"]["annotations"]["checksum/settings"]
            for container in pod["spec"]["initContainers"] + pod["spec"]["containers"]:
                container["image"] = "ottla"
    return dict(sorted(resources.items()))


def _json_patch(old: Any, new: Any, path: str = "") -> Iterator[dict[str, Any]]:
    """Yield the operations of RFC 6902 that change `old` into `new`."""
    if old == new:
        return
    before: Any = dict(enumerate(old)) if isinstance(old, list) else old
    after: Any = dict(enumerate(new)) if isinstance(new, list) else new
    if (
        not isinstance(before, dict)
        or before.keys() - after.keys()
        or before.get("name") != after.get("name")
    ):
        yield {"op": "replace", "path": path, "value": new}
        return
    for key, value in after.items():
        if key in before:
            yield from _json_patch(before[key], value, f"{path}/{key}")
        else:
            yield {"op": "add", "path": f"{path}/{key}", "value": value}


def _to_yaml(documents: Sequence[Any]) -> str:
    return yaml.safe_dump_all(documents, sort_keys=False, width=1000)


if __name__ == "__main__":
    if shutil.which("helm") is None:
        sys.stderr.write("helm is not installed: deploy/kubernetes stays as it is\n")
    else:
        for name, text in files().items():
            (KUSTOMIZE / name).write_text(text, "utf-8")
