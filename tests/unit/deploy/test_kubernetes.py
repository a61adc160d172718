"""deploy/kubernetes as the server sees it: settings, ports and probes are those that exist."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from broker.http.readiness import Readiness, health_routes
from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from tests.support.paths import program_text
from tests.support.waiting import SECONDS_MAX, wait_until

KUBERNETES = Path(__file__).parents[3] / "deploy" / "kubernetes"
BASE = KUBERNETES / "base"
KINDS = ("broker", "controller")


@cache
def documents(file: Path) -> list[Any]:
    return list(yaml.safe_load_all(file.read_text("utf-8")))


def resources() -> list[Any]:
    (kustomization,) = documents(BASE / "kustomization.yaml")
    return [one for name in kustomization["resources"] for one in documents(BASE / name)]


def resource(kind: str, name: str) -> Any:
    (found,) = [
        one for one in resources() if (one["kind"], one["metadata"]["name"]) == (kind, name)
    ]
    return found


def pod_spec(kind: str) -> Any:
    return resource("StatefulSet", f"ottla-{kind}")["spec"]["template"]["spec"]


def container(kind: str) -> Any:
    (one,) = pod_spec(kind)["containers"]
    return one


FAKE_KUBECTL = program_text(__file__, "kubernetes_fake_kubectl.py")


def run_certificates(root: Path) -> None:
    """deploy/kubernetes/certificates.sh; each secret is a folder in root/stored."""
    programs = root / "programs"
    programs.mkdir(exist_ok=True)
    (programs / "kubectl").write_text(FAKE_KUBECTL)
    (programs / "kubectl").chmod(0o700)
    subprocess.run(
        ["sh", KUBERNETES / "certificates.sh", "streams", root / "certs"],
        env={"PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}"},
        check=True,
        capture_output=True,
        text=True,
    )


@pytest.fixture(scope="module")
def stored(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("secrets")
    run_certificates(root)
    return root / "stored"


def mount_secrets(kind: str, stored: Path, pod: Path) -> None:
    """Fill the volume `secrets` of a pod as Kubernetes does."""
    (volume,) = [one for one in pod_spec(kind)["volumes"] if one["name"] == "secrets"]
    for source in volume["projected"]["sources"]:
        if source["secret"]["optional"] and not (stored / source["secret"]["name"]).exists():
            continue
        for item in source["secret"]["items"]:
            file = pod / "secrets" / item["path"]
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes((stored / source["secret"]["name"] / item["key"]).read_bytes())


@contextmanager
def running_sidecar(number: int, pod: Path) -> Iterator[None]:
    """The container `certificate` of a pod. Its pauses are short."""
    programs = pod / "programs"
    programs.mkdir()
    (programs / "sleep").write_text("#!/bin/sh\nexec /bin/sleep 0.1\n")
    (programs / "sleep").chmod(0o700)
    (pod / "certificates").mkdir()
    environment = {"PATH": f"{programs}:{os.environ['PATH']}", "OTTLA_NODE_ID": str(number)}
    process = subprocess.Popen(["sh", BASE / "certificate.sh", pod], env=environment)
    try:
        wait_until(lambda: (pod / "certificates" / "tls.key").exists())
        yield
    finally:
        process.terminate()
        assert process.wait(SECONDS_MAX) == 0


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("kind", KINDS)
def test_each_pod_gets_its_own_certificate_and_renewed_ones(
    kind: str, stored: Path, tmp_path: Path
) -> None:
    number = numbers(kind)[-1]
    mount_secrets(kind, stored, tmp_path)
    (sidecar,) = pod_spec(kind)["initContainers"]
    assert sidecar["restartPolicy"] == "Always"
    own = tmp_path / "certificates"
    with running_sidecar(number, tmp_path):
        for file in ("ca.crt", "tls.crt", "tls.key"):
            secret = stored / f"ottla-{kind}-{number}" / file
            assert (own / file).read_bytes() == secret.read_bytes()
        # Whether it can be used: as the node checks it before its start.
        assert settings_of(kind, number, own).node_tls.node_name_required
        (tmp_path / "secrets" / str(number) / "tls.crt").write_text("renewed")
        wait_until(lambda: (own / "tls.crt").read_text() == "renewed")


@pytest.mark.process
def test_a_pod_without_its_secret_waits_and_names_the_cause(tmp_path: Path) -> None:
    command = ["sh", BASE / "certificate.sh", tmp_path]
    environment = os.environ | {"OTTLA_NODE_ID": "4"}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, process_group=0) as one:
        line = one.stdout.readline()
        os.killpg(one.pid, signal.SIGTERM)
    assert line.startswith(b"waiting for the secret")
    assert one.returncode == 0


@pytest.mark.process
def test_cert_manager_writes_the_secrets_that_the_pods_read(stored: Path) -> None:
    found = documents(KUBERNETES / "cert-manager" / "certificates.yaml")
    signed = {
        one["spec"]["secretName"]: one["spec"]["dnsNames"]
        for one in found
        if one["kind"] == "Certificate" and not one["spec"].get("isCA")
    }
    assert signed == {
        f"ottla-{kind}-{number}": [f"ottla-{kind}-{number}.ottla-{kind}", f"node-{number}"]
        for kind in KINDS
        for number in numbers(kind)
    }
    assert signed.keys() == {folder.name for folder in stored.iterdir()}


def settings_of(kind: str, number: int, certificates: Path | None = None) -> NodeSettings:
    """What the pod with this number reads, its variables filled in as Kubernetes does.

    Without `certificates`, the settings of TLS between nodes are left out.
    """
    (kustomization,) = documents(BASE / "kustomization.yaml")
    scripts, generated = kustomization["configMapGenerator"]
    assert scripts["files"] == ["certificate.sh"]
    assert container(kind)["envFrom"] == [{"configMapRef": {"name": generated["name"]}}]
    variables = dict(literal.split("=", 1) for literal in generated["literals"])
    fields = {
        "metadata.labels['apps.kubernetes.io/pod-index']": str(number),
        "metadata.name": f"ottla-{kind}-{number}",
        "metadata.namespace": "streams",
        "spec.nodeName": "machine-7",
    }
    for entry in container(kind)["env"]:
        value = entry.get("value")
        if value is None:
            value = fields[entry["valueFrom"]["fieldRef"]["fieldPath"]]
        for name in re.findall(r"\$\((\w+)\)", value):
            value = value.replace(f"$({name})", variables[name])
        variables[entry["name"]] = value
    for name in [one for one in variables if one.endswith("_LOCATION")]:
        if certificates is None:
            del variables[name]
        else:
            variables[name] = variables[name].replace("/certificates", str(certificates))
    if certificates is None:
        variables["OTTLA_ALLOW_PLAINTEXT"] = "true"
    loaded = load_node_settings("", variables)
    assert loaded.unknown_variables == ()
    validate(loaded.settings)
    return loaded.settings


def numbers(kind: str) -> range:
    spec = resource("StatefulSet", f"ottla-{kind}")["spec"]
    return range(spec["ordinals"]["start"], spec["ordinals"]["start"] + spec["replicas"])


@pytest.mark.parametrize("kind", KINDS)
def test_each_pod_would_start_with_the_settings_it_gets(kind: str) -> None:
    for number in numbers(kind):
        settings = settings_of(kind, number)
        assert settings.node_id == number
        assert settings.identity.process_roles == (kind,)
        internal = settings.addresses.advertised_internal()
        assert str(internal) == f"ottla-{kind}-{number}.ottla-{kind}:19092"


def test_the_voters_are_the_controllers_by_the_names_that_they_have() -> None:
    controllers = [settings_of("controller", number) for number in numbers("controller")]
    broker = settings_of("broker", numbers("broker")[0])
    assert broker.addresses.voters().keys() == {one.node_id for one in controllers}
    assert not broker.addresses.voters().keys() & set(numbers("broker"))
    for one in controllers:
        internal = one.addresses.advertised_internal()
        assert internal in broker.addresses.controllers()
        assert broker.addresses.voters()[one.node_id].host == internal.host
        assert broker.addresses.voters()[one.node_id].port == one.addresses.raft().port


@pytest.mark.parametrize("kind", KINDS)
def test_ports_are_those_of_the_listeners(kind: str) -> None:
    settings = settings_of(kind, numbers(kind)[0])
    http = settings.addresses.http()
    assert http is not None
    listening = {"internal": settings.addresses.internal().port, "http": http.port}
    if kind == "broker":
        (client,) = settings.addresses.client_listeners()
        (told,) = settings.addresses.advertised()
        listening["kafka"] = client.address.port
        assert told.address.port == client.address.port
        assert told.address.host == f"ottla-broker-{numbers(kind)[0]}.ottla-broker.streams.svc"
    else:
        listening["raft"] = settings.addresses.raft().port
    ports = {port["name"]: port["containerPort"] for port in container(kind)["ports"]}
    assert ports == listening
    headless = resource("Service", f"ottla-{kind}")["spec"]
    assert headless["clusterIP"] == "None"
    assert headless["publishNotReadyAddresses"]
    assert {port["targetPort"]: port["port"] for port in headless["ports"]} == listening


@pytest.mark.parametrize("kind", KINDS)
def test_probes_use_paths_that_the_node_serves(kind: str) -> None:
    routes = health_routes(Readiness())
    probes = {
        name: container(kind)[f"{name}Probe"] for name in ("startup", "liveness", "readiness")
    }
    for probe in probes.values():
        assert probe["httpGet"]["path"].partition("?")[0] in routes
        assert probe["httpGet"]["port"] == "http"
    ready = "/health/serving?after=ready" if kind == "broker" else "/health/ready"
    assert probes["readiness"]["httpGet"]["path"] == ready
    assert probes["liveness"]["httpGet"]["path"] == "/health/live"


@pytest.mark.parametrize("kind", KINDS)
def test_a_pod_has_few_rights_and_bounds(kind: str) -> None:
    pod = pod_spec(kind)
    assert pod["securityContext"]["runAsNonRoot"]
    dockerfile = (KUBERNETES.parent / "Dockerfile").read_text("utf-8")
    user = pod["securityContext"]["runAsUser"]
    assert f"USER {user}:{pod['securityContext']['runAsGroup']}" in dockerfile
    assert pod["securityContext"]["fsGroup"] == user
    own = container(kind)
    assert own["securityContext"] == {
        "allowPrivilegeEscalation": False,
        "readOnlyRootFilesystem": True,
        "capabilities": {"drop": ["ALL"]},
    }
    assert own["resources"]["requests"].keys() == {"cpu", "memory"}
    assert own["resources"]["limits"].keys() == {"cpu", "memory"}
    settings = settings_of(kind, numbers(kind)[0])
    assert pod["terminationGracePeriodSeconds"] * 1000 > 2 * settings.control.shutdown_ms_max


@pytest.mark.parametrize("kind", KINDS)
def test_one_pod_of_a_kind_may_go_at_a_time(kind: str) -> None:
    budget = resource("PodDisruptionBudget", f"ottla-{kind}")["spec"]
    stateful = resource("StatefulSet", f"ottla-{kind}")["spec"]
    assert budget["maxUnavailable"] == 1
    assert budget["selector"] == stateful["selector"]
    labels = stateful["template"]["metadata"]["labels"]
    assert stateful["selector"]["matchLabels"].items() <= labels.items()


def test_ports_between_nodes_are_open_to_nodes_alone() -> None:
    inside, outside = resource("NetworkPolicy", "ottla")["spec"]["ingress"]
    assert {port["port"] for port in inside["ports"]} == {"internal", "raft"}
    assert {port["port"] for port in outside["ports"]} == {"kafka", "http"}
    assert inside["from"][0]["podSelector"]["matchLabels"] == {"app.kubernetes.io/name": "ottla"}


def test_no_pod_formats_its_folders_by_an_argument() -> None:
    for kind in KINDS:
        assert "args" not in container(kind)
    (small,) = documents(KUBERNETES / "small" / "kustomization.yaml")
    assert "components" not in small
