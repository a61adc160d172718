"""kubectl, helm and a client, for one namespace of the node that node.sh has started."""

import contextlib
import json
import os
import subprocess
import sys
from pathlib import Path

from deploy.helm.render import CHART
from tests.kubernetes.client import LOGIN
from tests.support.cluster import foreign_client
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

HERE = Path(__file__).parent
HOME = Path(
    os.environ.get("OTTLA_TEST_KUBERNETES")
    or f"{os.environ.get('TMPDIR') or '/tmp'}/ottla-test-kubernetes"
)
STATE = HOME / "state"
KUBECTL = HOME / "bin/kubectl"
"""Never the one on the PATH, which may lead to a real cluster."""
SECONDS_MAX = 900


def run(*command, text="", is_refused=False):
    """Return the output. If the command `is_refused`, it must fail, and its errors are returned."""
    path = f"{HOME}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}"
    done = subprocess.run(
        command,
        cwd=ROOT,
        env=os.environ | {"PATH": path},
        input=text,
        capture_output=True,
        text=True,
        timeout=2 * SECONDS_MAX,
    )
    assert bool(done.returncode) == is_refused, f"{command}\n{done.stdout}{done.stderr}"
    return done.stdout + done.stderr if is_refused else done.stdout


def eventually(condition, what):
    return wait_until(condition, what, seconds_max=SECONDS_MAX, pause_seconds=4)


class Namespace:
    def __init__(self, name):
        self.name = name
        self.results = []

    def create(self):
        self.kubectl("create namespace", self.name)
        self.kubectl("label namespace", self.name, "pod-security.kubernetes.io/enforce=restricted")

    def kubectl(self, words, *more, **options):
        return run(KUBECTL, "-n", self.name, *words.split(), *more, **options)

    def helm(self, words, *more, **options):
        command = (HOME / "bin/helm", "-n", self.name, *words.split(), *more)
        return run(*command, f"--timeout={SECONDS_MAX}s", **options)

    def upgrade(self, values, **options):
        return self.helm("upgrade ottla --reuse-values", CHART, "--set", values, **options)

    def ottla(self, words):
        return self.kubectl(f"exec deployment/ottla-admin -- ottla {words}")

    def get(self, words):
        found = json.loads(self.kubectl(f"get {words} -o json"))["items"]
        return {one["metadata"]["name"]: one for one in found}

    def nodes(self):
        return self.get("pods -l app.kubernetes.io/name=ottla")

    def pod_ids(self):
        return {pod["metadata"]["uid"] for pod in self.nodes().values()}

    def wait_ready(self):
        """Until every pod has the latest template and is ready. None may have crashed."""

        def is_done():
            sets, pods = (
                self.get("statefulsets").values(),
                self.get("pods -l app.kubernetes.io/component"),
            )
            for name, pod in pods.items():
                for one in pod["status"].get("containerStatuses", ()):
                    assert not one["restartCount"], self.kubectl("logs --previous --tail=30", name)
            revisions = {one["status"].get("updateRevision") for one in sets}
            return (
                all(
                    one["status"].get("observedGeneration") == one["metadata"]["generation"]
                    for one in sets
                )
                and len(pods) == sum(one["spec"]["replicas"] for one in sets)
                and all(
                    is_ready(pod)
                    and "deletionTimestamp" not in pod["metadata"]
                    and pod["metadata"]["labels"]["controller-revision-hash"] in revisions
                    for pod in pods.values()
                )
            )

        eventually(is_done, lambda: self.kubectl("get pods"))

    @contextlib.contextmanager
    def without_new_pods(self):
        self.kubectl("cordon node")
        try:
            yield
        finally:
            self.kubectl("uncordon node")

    def start_client(self):
        self.kubectl("create -f", HERE / "client.yaml")
        self.kubectl(f"wait --for=condition=Ready pod/client --timeout={SECONDS_MAX}s")

    def check_foreign_client(self, bootstrap="ottla:9092", *, pod="client", logs_in=True):
        settings = {"bootstrap.servers": bootstrap}
        if logs_in:
            settings |= LOGIN | {"sasl.password": self.kubectl(f"exec {pod} -- cat /tmp/password")}
        program = Path(foreign_client.__file__).read_text("utf-8")
        self.kubectl(f"exec {pod} -- python -c", program, json.dumps(settings))

    @contextlib.contextmanager
    def writing(self, bootstrap="ottla:9092"):
        """A new client writes meanwhile. Afterwards every record so far must be there once."""
        program = ("python", "-c", (HERE / "client.py").read_text("utf-8"), bootstrap)
        command = (KUBECTL, "-n", self.name, "exec", "-i", "client", "--", *program)
        log, pipe = HOME / "client.log", subprocess.PIPE
        with (
            log.open("w") as errors,
            subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors, text=True) as client,
        ):
            assert client.stdout.readline() == "writing\n", log.read_text()[-3000:]
            yield
            output, _ = client.communicate("stop\n")
        assert client.returncode == 0, log.read_text()[-3000:]
        result = json.loads(output)
        self.results.append(result)
        assert (result["failed"], result["lost"], result["doubled"]) == ([], 0, 0), result


def is_ready(pod):
    conditions = pod["status"].get("conditions", ())
    return any((one["type"], one["status"]) == ("Ready", "True") for one in conditions)
