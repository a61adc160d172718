"""The image in the place of Kafka's, in compose files and under Testcontainers."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path

import confluent_kafka
import pytest
import yaml

from tests.compose.kafka_services import PLAIN, SETUPS, Setup, only_zookeeper
from tests.compose.stack import START, Stack
from tests.support.cluster import foreign_client
from tests.support.cluster.foreign_client import check_group_and_transaction
from tests.support.paths import ROOT

JAVA = Path(__file__).with_name("java")
NODE_PACKAGES = ("@testcontainers/kafka@12.2.0", "testcontainers@12.2.4")


class Project(Stack):
    """A compose file with a service `kafka`."""

    def write(self, setup: Setup) -> None:
        self.setup = setup
        services = {name: {**one, "image": self.image} for name, one in setup.services.items()}
        mounts = [mount for one in services.values() for mount in one.get("volumes", ())]
        self.volumes = {mount.split(":")[0]: {} for mount in mounts if mount[0] != "."}
        compose = json.dumps({"services": services, "volumes": self.volumes})
        for name, text in {**setup.files, "compose.yaml": compose}.items():
            (self.folder / name).write_text(text, "utf-8")
            (self.folder / name).chmod(0o644)

    def up(self) -> None:
        self.compose("up", "-d")
        started = self.try_docker(*START, "kafka", seconds_max=180)
        assert started.returncode == 0, started.stderr + self.logs()
        login = (
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n"
            f'sasl.jaas.config={PLAIN} username="ann" password="pw-of-ann";'
        )
        self.run(f"echo '{login if self.setup.needs_login else ''}' >/tmp/client")
        self.run(
            f"cub kafka-ready -b {self.setup.bootstrap} -c /tmp/client {self.setup.brokers} 150"
        )

    def run(self, script: str) -> str:
        done = self.try_docker(
            "exec", self.container("kafka"), "sh", "-ec", script, seconds_max=180
        )
        assert done.returncode == 0, done.stderr + self.logs()
        return done.stdout

    def records(self, topic: str) -> list[str]:
        login = "--user ann --password-file /dev/stdin --sasl-mechanism PLAIN"
        command = f"echo pw-of-ann | ottla {login}" if self.setup.needs_login else "ottla"
        return self.run(f"{command} consume {topic} -e --bootstrap {self.setup.bootstrap}").split()

    def check_serves(self) -> None:
        to = f"--bootstrap-server {self.setup.bootstrap} --command-config /tmp/client --topic kept"
        self.run(f"kafka-topics {to} --create --replication-factor {self.setup.brokers}")
        self.run(f"echo one | kafka-console-producer {to}")
        assert self.records("kept") == ["one"]

    def check_foreign_client(self, image: str) -> None:
        """The client shares the container's network, so `localhost:9092` needs no free port."""
        settings = {"bootstrap.servers": self.setup.bootstrap}
        if self.setup.needs_login:
            settings |= {
                "security.protocol": "SASL_PLAINTEXT",
                "sasl.mechanism": "PLAIN",
                "sasl.username": "ann",
                "sasl.password": "pw-of-ann",
            }
        run = ("run", "--rm", "--network", f"container:{self.container('kafka')}", image)
        program = Path(foreign_client.__file__).read_text("utf-8")
        self.docker(*run, "python", "-c", program, json.dumps(settings), seconds_max=300)

    def check_keeps_data(self) -> None:
        assert self.stop("kafka") == 0
        self.compose("down")
        self.up()
        assert self.records("kept") == ["one"]

    def refusal(self) -> str:
        done = self.try_docker("compose", "run", "--rm", "-T", "kafka")
        assert done.returncode == 2, done.stderr
        return done.stderr


@pytest.fixture
def project(engine, image, tmp_path):
    project = Project(f"as-kafka-{os.getpid()}", (0,) * 4, engine, folder=tmp_path)
    project.image = image
    yield project
    project.compose("down", "-v", "--timeout", "0")


@pytest.fixture(scope="module")
def client_image(engine):
    """Python with confluent-kafka."""
    stack = Stack(f"ottla-client-{os.getpid()}", (0,) * 4, engine)
    index = ("PIP_INDEX_URL", "PIP_EXTRA_INDEX_URL", "PIP_TRUSTED_HOST")
    lines = [
        "FROM python:3.15-slim",
        *(f"ARG {name}" for name in index),
        f"RUN python -m pip install -q confluent-kafka=={confluent_kafka.__version__}",
    ]
    options = (f"--build-arg={name}" for name in index)
    stack.docker("build", *options, "-t", stack.image, "-", stdin="\n".join(lines), seconds_max=300)
    yield stack.image
    stack.docker("image", "rm", stack.image)


def one_service(**fields) -> Setup:
    return Setup({"kafka": only_zookeeper().services["kafka"] | fields})


@pytest.mark.parametrize("setup", SETUPS)
def test_a_service_for_kafka_runs_with_only_the_image_changed(project, setup, client_image):
    project.write(setup())
    project.up()
    project.check_serves()
    project.check_foreign_client(client_image)
    assert "pw-of-ann" not in project.compose("logs")
    if "init" in project.setup.services:
        assert project.docker("wait", project.container("init")).strip() == "0", project.logs()
        assert project.records("seeds") == ["seed"]
    if project.volumes:
        project.check_keeps_data()


def test_the_service_of_the_manual_keeps_its_data_as_any_user(project, client_image):
    page = (ROOT / "docs/deploy/containers.md").read_text("utf-8")
    service = yaml.safe_load(re.findall(r"(?s)```yaml\n(.*?)```", page)[0])["services"]["kafka"]
    project.write(Setup({"kafka": service | {"ports": [], "user": "1000670000:0"}}))
    assert "log.retention.ms = 86400000" in project.compose("run", "--rm", "kafka", "--check")
    project.up()
    project.check_serves()
    project.check_foreign_client(client_image)
    project.check_keeps_data()


def test_a_container_without_settings_is_a_broker_on_localhost(project, client_image):
    project.write(Setup({"kafka": {"user": "1000"}}))
    project.up()
    listed = project.run("kafka-broker-api-versions.sh --bootstrap-server=127.0.0.1:9092")
    assert listed.startswith("localhost:9092 (id: 1 ")
    project.check_foreign_client(client_image)


def test_every_port_listens_on_localhost_in_a_container_without_ipv6(project):
    environment = {
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_LISTENERS": "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093",
        "KAFKA_HTTP_LISTENER": "localhost:9404",
    }
    sysctls = {"net.ipv6.conf.all.disable_ipv6": 1}
    project.write(Setup({"kafka": {"environment": environment, "sysctls": sysctls}}))
    project.up()
    project.check_serves()
    project.run("for port in 9093 9593 9404; do nc -z localhost $port; done")


def test_nc_passes_a_check_of_one_second_on_a_quarter_of_a_core(project):
    check = {"test": "nc -z localhost 9092", "interval": "1s", "timeout": "1s", "retries": 120}
    project.write(one_service(cpus=0.25, healthcheck=check))
    project.up()
    timed = project.run("bash -c 'TIMEFORMAT=\"%U %S\"; time nc -z localhost 9092' 2>&1")
    assert sum(map(float, timed.split())) < 0.125


def test_the_advice_for_a_folder_of_another_user_works(project):
    project.write(one_service())
    as_root = ("run", "--rm", "--user", "0", "kafka", "sh", "-c")
    project.compose(*as_root, "chown -R 1001 /bitnami && chmod -R 755 /bitnami")
    assert 'user: "1001"' in project.refusal()
    project.write(one_service(user="1001"))
    project.up()
    project.check_serves()


def test_a_volume_with_kafkas_data_is_refused_and_unchanged(project):
    project.write(one_service())
    shell = ("run", "--rm", "kafka", "sh", "-ec")
    listing = "find /bitnami -printf '%p %s %U %m %C@\\n'"
    before = project.compose(
        *shell,
        "cd /bitnami/kafka/data; mkdir orders-0; echo x >orders-0/00000000000000000000.log;"
        "printf '#\\nversion=0\\nbroker.id=1\\ncluster.id=abc\\n' >meta.properties;"
        f"touch .lock recovery-point-offset-checkpoint replication-offset-checkpoint; {listing}",
    )
    assert "--from-kafka" in project.refusal()
    assert project.compose(*shell, listing) == before


@pytest.mark.parametrize("own", ["OTTLA_NODE_ID", "OTTLA_NUM_PARTITIONS"])
def test_kafkas_variables_are_ignored_beside_a_setting_of_ottla(project, own):
    project.write(one_service(environment={own: "1", "KAFKA_LISTENERS": "PLAINTEXT://:9092"}))
    assert re.search("is missing.*begin with KAFKA_ are ignored", project.refusal())


@pytest.fixture
def testcontainers(engine, monkeypatch):
    """Testcontainers uses the engine of these tests, and needs no other image."""
    for name, value in engine.items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("TESTCONTAINERS_RYUK_DISABLED", "true")
    monkeypatch.setenv("TESTCONTAINERS_CHECKS_DISABLE", "true")
    monkeypatch.setenv("TESTCONTAINERS_HOST_OVERRIDE", "127.0.0.1")
    monkeypatch.setenv("TESTCONTAINERS_CONNECTION_MODE", "docker_host")


def with_tag(image: str, tag: str, request: pytest.FixtureRequest) -> str:
    tagged = image.replace(":test", f":{tag}")
    subprocess.run(["docker", "tag", image, tagged], check=True, timeout=60)
    request.addfinalizer(lambda: subprocess.run(["docker", "rmi", tagged], timeout=60))
    return tagged


@pytest.mark.parametrize("kraft", [False, True])
def test_testcontainers_for_python_runs_the_image(testcontainers, image, kraft, request):
    from testcontainers.community.kafka import KafkaContainer

    tagged = with_tag(image, "7.6.0", request)
    with KafkaContainer(tagged).with_kraft() if kraft else KafkaContainer(image) as kafka:
        check_group_and_transaction(kafka.get_bootstrap_server())


@pytest.mark.needs("node", "npm")
def test_testcontainers_for_node_runs_the_tag_of_the_manual(
    testcontainers, image, tmp_path, request
):
    page = (ROOT / "docs/develop/testing.md").read_text("utf-8")
    (tag,) = re.findall(r'new KafkaContainer\("ottla:(.*?)"\)', page)
    install = ["npm", "install", "--prefix", tmp_path, "--ignore-scripts", "--no-audit"]
    subprocess.run([*install, *NODE_PACKAGES], check=True, timeout=300)
    with subprocess.Popen(
        ["node", Path(__file__).with_name("node_module.cjs"), with_tag(image, tag, request)],
        env=os.environ | {"NODE_PATH": str(tmp_path / "node_modules")},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as node:
        address = node.stdout.readline().strip()  # the module gives up after three minutes
        assert address
        check_group_and_transaction(address)
    assert node.returncode == 0


@pytest.mark.needs("java", "mvn")
def test_testcontainers_for_java_runs_the_image(testcontainers, image, tmp_path):
    jars = tmp_path / "classpath"
    fetch = ["mvn", "-q", "-B", "dependency:build-classpath", f"-Dmdep.outputFile={jars}"]
    subprocess.run(fetch, cwd=JAVA, check=True, timeout=300)
    done = subprocess.run(
        ["java", "-XX:TieredStopAtLevel=1", "-cp", jars.read_text("utf-8"), "Modules.java", image],
        cwd=JAVA,
        capture_output=True,
        text=True,
        timeout=400,
        check=False,
    )
    assert done.stdout.split() == ["apache", "confluent", "deprecated"], done.stderr[-8000:]
