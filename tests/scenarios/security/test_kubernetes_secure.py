"""deploy/kubernetes/secure, applied to a real API server on loopback.

No kubelet runs. The test fills a pod's variables and volumes from what the API server has stored.
The programs come from the PATH, or else from conda-forge.
"""

from __future__ import annotations

import base64
import contextlib
import http.client
import json
import os
import re
import secrets
import shutil
import ssl
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from ottla.tools.local.ports import free_ports
from tests.support.paths import ROOT
from tests.support.waiting import attempts

HAS_PROGRAMS = all(map(shutil.which, ("kube-apiserver", "kubectl", "etcd")))
pytestmark = pytest.mark.needs("kubectl" if HAS_PROGRAMS else "micromamba")

KUBERNETES = ROOT / "deploy" / "kubernetes"
NAMESPACE = "streams"
PACKAGES = ("kubernetes-server=1.34", "kubernetes-client=1.34", "etcd")


@contextlib.contextmanager
def running(command, environment, log):
    with log.open("ab") as file:
        process = subprocess.Popen(command, env=environment, stdout=file, stderr=file)

    def wait_ready(is_so):
        for _ in attempts(lambda: log.read_text()[-3_000:], seconds_max=120, pause_seconds=0.5):
            with contextlib.suppress(OSError):
                if is_so():
                    return
            assert process.poll() is None, log.read_text()[-3_000:]

    try:
        yield wait_ready
    finally:
        process.kill()
        process.wait()


class Api:
    def __init__(self, environment):
        self.environment = environment

    def run(self, *command):
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def kubectl(self, *arguments):
        return self.run("kubectl", "--warnings-as-errors", "-n", NAMESPACE, *arguments)

    def get(self, kind, name):
        return json.loads(self.kubectl("get", kind, name, "-o", "json"))

    def secret(self, name):
        return {key: base64.b64decode(one) for key, one in self.get("secret", name)["data"].items()}


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    """An API server with the secure overlay. A pod that is not "restricted" is an error."""
    home = tmp_path_factory.mktemp("kubernetes")
    if not HAS_PROGRAMS:
        install = ["micromamba", "create", "-q", "-y", "-p", home / "env", "-c", "conda-forge"]
        subprocess.run([*install, *PACKAGES], check=True)
    environment = {
        "PATH": f"{home}/env/bin:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "HOME": str(home),
        "KUBECONFIG": str(home / "config"),
    }
    api, token = Api(environment), secrets.token_hex()
    port, store_port, peer_port = free_ports(3)
    store, server = f"http://127.0.0.1:{store_port}", f"https://127.0.0.1:{port}"
    (home / "tokens").write_text(f"{token},tester,tester,system:masters\n")
    api.run("openssl", "genrsa", "-out", home / "accounts.key", "2048")
    cluster = {"server": server, "certificate-authority": str(home / "tls" / "apiserver.crt")}
    config = {
        "clusters": [{"name": "test", "cluster": cluster}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (home / "config").write_text(yaml.safe_dump(config))
    etcd = [
        "etcd",
        f"--data-dir={home}/etcd",
        f"--listen-client-urls={store}",
        f"--advertise-client-urls={store}",
        f"--listen-peer-urls=http://127.0.0.1:{peer_port}",
    ]
    apiserver = [
        "kube-apiserver",
        f"--etcd-servers={store}",
        f"--secure-port={port}",
        f"--cert-dir={home}/tls",
        f"--token-auth-file={home}/tokens",
        f"--service-account-issuer={server}",
        f"--service-account-key-file={home}/accounts.key",
        f"--service-account-signing-key-file={home}/accounts.key",
        "--bind-address=127.0.0.1",
        "--advertise-address=127.0.0.1",
        "--endpoint-reconciler-type=none",
        "--authorization-mode=RBAC",
        "--service-cluster-ip-range=10.96.0.0/24",
    ]
    ready = ["kubectl", "get", "--raw=/readyz"]
    with (
        running(etcd, environment, home / "etcd.log"),
        running(apiserver, environment, home / "apiserver.log") as wait_ready,
    ):
        wait_ready(
            lambda: not subprocess.run(ready, env=environment, capture_output=True).returncode
        )
        api.kubectl("create", "namespace", NAMESPACE)
        api.kubectl("label", "namespace", NAMESPACE, "pod-security.kubernetes.io/warn=restricted")
        api.run(KUBERNETES / "certificates.sh", NAMESPACE, home / "certs")
        api.run(KUBERNETES / "secure" / "secrets.sh", NAMESPACE, home / "listener")
        before = api.secret("ottla-admin"), api.secret("ottla-metrics")
        environment["BROKERS"] = "4"
        api.run(KUBERNETES / "certificates.sh", NAMESPACE, home / "certs")
        api.run(KUBERNETES / "secure" / "secrets.sh", NAMESPACE, home / "listener")
        assert (api.secret("ottla-admin"), api.secret("ottla-metrics")) == before
        api.kubectl("apply", "-k", KUBERNETES / "secure")
        assert "args" not in container_of(api, "controller")[1]
        yield api


def container_of(api, kind):
    pod = api.get("statefulset", f"ottla-{kind}")["spec"]["template"]["spec"]
    return pod, pod["containers"][0]


def variables_of(api, kind, number, root):
    """The environment of a pod. Its secrets are mounted below `root`."""
    pod, container = container_of(api, kind)
    variables = api.get("configmap", container["envFrom"][0]["configMapRef"]["name"])["data"]
    fields = {
        "metadata.labels['apps.kubernetes.io/pod-index']": str(number),
        "metadata.name": f"ottla-{kind}-{number}",
        "metadata.namespace": NAMESPACE,
        "spec.nodeName": "machine-7",
    }
    for entry in container["env"]:
        match entry.get("valueFrom"):
            case {"fieldRef": field}:
                value = fields[field["fieldPath"]]
            case {"secretKeyRef": source}:
                value = api.secret(source["name"])[source["key"]].decode()
            case _:
                value = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], entry["value"])
        variables[entry["name"]] = value
    names = {one["name"]: one["secret"]["secretName"] for one in pod["volumes"] if "secret" in one}
    names["certificate"] = fields["metadata.name"]  # the sidecar copies this one
    for mount in container["volumeMounts"]:
        if mount["name"] in names:
            folder = root / mount["mountPath"].lstrip("/")
            folder.mkdir(parents=True)
            for key, content in api.secret(names[mount["name"]]).items():
                (folder / key).write_bytes(content)
                (folder / key).chmod(0o440)
    return {
        name: f"{root}{value}" if name.endswith(("_LOCATION", "_FILE")) else value
        for name, value in variables.items()
    }


@pytest.mark.parametrize(("kind", "number"), [("broker", 1), ("broker", 4), ("controller", 102)])
def test_a_pod_has_settings_without_a_warning(api, tmp_path, kind, number):
    variables = variables_of(api, kind, number, tmp_path)
    assert "OTTLA_ALLOW_PLAINTEXT" not in variables
    loaded = load_node_settings("", variables)
    assert {*loaded.unknown_variables} <= {"OTTLA_ADD_USER", "OTTLA_ADD_USER_PASSWORD_FILE"}
    assert validate(loaded.settings) == []


def test_prometheus_sends_the_token_that_the_nodes_expect(api):
    monitor = yaml.safe_load(api.kubectl("kustomize", KUBERNETES / "secure-monitoring"))
    source = monitor["spec"]["podMetricsEndpoints"][0]["authorization"]["credentials"]
    for kind in ("broker", "controller"):
        entry = {"name": "OTTLA_HTTP_METRICS_TOKEN", "valueFrom": {"secretKeyRef": source}}
        assert entry in container_of(api, kind)[1]["env"]


def test_a_node_with_the_settings_of_the_pods_admits_only_the_administrator(api, tmp_path):
    """One process has both roles, on loopback, since the names of the pods do not resolve."""
    variables = variables_of(api, "controller", 101, tmp_path / "controller")
    variables |= variables_of(api, "broker", 1, tmp_path / "broker")
    variables = {name: one for name, one in variables.items() if "INTERNAL_SSL" not in name}
    client, internal, raft, web = free_ports(4)
    listener = variables["OTTLA_LISTENERS"].replace("0.0.0.0:9092", f"localhost:{client}")
    variables |= {
        "OTTLA_PROCESS_ROLES": "broker,controller",
        "OTTLA_LISTENERS": listener,
        "OTTLA_ADVERTISED_LISTENERS": listener,
        "OTTLA_INTERNAL_LISTENER": f"127.0.0.1:{internal}",
        "OTTLA_ADVERTISED_INTERNAL_LISTENER": f"127.0.0.1:{internal}",
        "OTTLA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS": f"127.0.0.1:{internal}",
        "OTTLA_RAFT_LISTENER": f"127.0.0.1:{raft}",
        "OTTLA_CONTROLLER_QUORUM_VOTERS": f"1@127.0.0.1:{raft}",
        "OTTLA_HTTP_LISTENER": f"127.0.0.1:{web}",
        "OTTLA_LOG_DIRS": str(tmp_path / "logs"),
        "OTTLA_METADATA_LOG_DIR": str(tmp_path / "metadata"),
    }
    trust = ssl.create_default_context(cadata=api.secret("ottla-listener")["ca.crt"].decode())

    def status(path, authorization=None, name=None):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", web, timeout=60)) as link:
            link.connect()
            if name is not None:
                link.sock = trust.wrap_socket(link.sock, server_hostname=name)
            link.request("GET", path, None, {"authorization": authorization or ""})
            return link.getresponse().status

    def basic(password):
        return "Basic " + base64.b64encode(b"admin:" + password).decode()

    token = api.secret("ottla-metrics")["token"].decode()
    password, service = api.secret("ottla-admin")["password"], f"ottla.{NAMESPACE}.svc"
    for options in (["--initialize"], []):
        command = ["ottla-server", *options]
        with running(command, api.environment | variables, tmp_path / "node.log") as wait_ready:
            wait_ready(lambda: status("/health/ready") == 200)
            assert [status("/metrics"), status("/metrics", f"Bearer {token}")] == [401, 200]
            assert status("/v1/topics", basic(b"guess"), service) == 401
            assert status("/v1/topics", basic(password), service) == 200
