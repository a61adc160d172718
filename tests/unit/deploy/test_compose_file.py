"""docker-compose.yml as the server sees it: every variable is a setting, every node would start."""

from __future__ import annotations

import re
import subprocess
import sys
import threading
from collections.abc import Mapping
from functools import cache
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
import yaml

from broker.http.readiness import Readiness, health_routes
from broker.server.settings import NodeSettings
from broker.server.settings.check import validate
from broker.server.settings.loading import load_node_settings
from tests.support.cluster.compose_nodes import BROKERS, CONTROLLERS, run_certificates

ROOT = Path(__file__).parents[3]


@cache
def services() -> dict[str, Any]:
    """The services, with each ${NAME:-default} at its default."""
    text = (ROOT / "docker-compose.yml").read_text("utf-8")
    services: dict[str, Any] = yaml.safe_load(re.sub(r"\$\{\w+:-([^}]*)\}", r"\1", text))[
        "services"
    ]
    return services


@pytest.fixture(scope="module")
def volumes(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The volumes of the certificates after the first start."""
    root = tmp_path_factory.mktemp("volumes")
    run_certificates(root)
    return root


def settings_of(
    name: str, volumes: Path, override: Mapping[str, str] | None = None
) -> NodeSettings:
    """The settings of a service, which sees its own volume of certificates."""
    service = services()[name]
    assert service["volumes"] == [f"{name}:/var/lib/ottla", f"{name}-certificates:/certificates:ro"]
    own = str(volumes / "nodes" / name)
    variables = {
        variable: str(value).replace("/certificates", own)
        for variable, value in {**service["environment"], **(override or {})}.items()
    }
    loaded = load_node_settings("", variables)
    assert loaded.unknown_variables == ()
    validate(loaded.settings)
    return loaded.settings


@pytest.mark.slow
@pytest.mark.process
@pytest.mark.parametrize("name", [*BROKERS, *CONTROLLERS])
def test_a_node_would_start_with_what_the_file_gives_it(name: str, volumes: Path) -> None:
    settings = settings_of(name, volumes)
    kind, _, number = name.partition("-")
    assert settings.identity.process_roles == (kind,)
    assert settings.node_id == int(number) + (100 if kind == "controller" else 0)
    assert settings.addresses.advertised_internal_listener == f"{name}:19092"
    assert settings.addresses.allow_plaintext == (kind == "broker")


@pytest.mark.slow
@pytest.mark.process
def test_certificates_are_created_once_and_each_node_has_its_own(volumes: Path) -> None:
    def contents() -> dict[str, bytes]:
        files = [*(volumes / "authority").iterdir(), *(volumes / "nodes").rglob("*.*")]
        return {str(file.relative_to(volumes)): file.read_bytes() for file in files}

    before = contents()
    keys = {before[f"nodes/{name}/node.key"] for name in (*BROKERS, *CONTROLLERS)}
    assert len(keys) == 6
    assert before["authority/ca.key"] not in keys
    run_certificates(volumes)
    assert contents() == before
    # A volume that was lost is filled again, and the others stay.
    for file in (volumes / "nodes" / "broker-2").iterdir():
        file.unlink()
    run_certificates(volumes)
    assert contents() == before


@pytest.mark.process
def test_with_tls_yml_only_clients_with_a_certificate_connect(volumes: Path) -> None:
    closed = yaml.safe_load((ROOT / "deploy" / "compose" / "tls.yml").read_text("utf-8"))
    assert closed["services"].keys() == set(BROKERS)
    for name, service in closed["services"].items():
        settings = settings_of(name, volumes, service["environment"])
        assert settings.client_tls.client_auth == "required"
        assert not settings.addresses.allow_plaintext
        for listener in settings.addresses.client_listeners():
            assert listener.security_protocol == "SSL"


def test_the_service_of_the_certificates_alone_sees_the_authority() -> None:
    mounted = {
        name: [volume for volume in service["volumes"] if volume.startswith("authority:")]
        for name, service in services().items()
    }
    assert [name for name, found in mounted.items() if found] == ["certificates"]
    fills = {f"{name}-certificates:/nodes/{name}" for name in (*BROKERS, *CONTROLLERS)}
    assert fills <= set(services()["certificates"]["volumes"])


@pytest.mark.process
def test_the_nodes_know_each_other_and_are_three_of_a_kind(volumes: Path) -> None:
    nodes = {name: settings_of(name, volumes) for name in (*BROKERS, *CONTROLLERS)}
    for settings in nodes.values():
        assert settings.addresses.voters().keys() == {101, 102, 103}
        for name in CONTROLLERS:
            own = nodes[name]
            assert settings.addresses.voters()[own.node_id].host == name
            assert settings.addresses.voters()[own.node_id].port == own.addresses.raft().port
            assert own.addresses.advertised_internal() in settings.addresses.controllers()
        assert settings.controller.default_replication_factor == 3
        assert settings.controller.min_insync_replicas == 2
        assert settings.groups.offsets_topic_replication_factor == 3
        assert settings.transactions.topic_replication_factor == 3


@pytest.mark.process
@pytest.mark.parametrize("name", BROKERS)
def test_a_published_port_leads_to_the_listener_that_advertises_it(
    name: str, volumes: Path
) -> None:
    service = services()[name]
    settings = settings_of(name, volumes)
    published, console = service["ports"]
    assert console.startswith("127.0.0.1:")  # it asks for no login
    assert console.endswith(f":{settings.addresses.http().port}")
    host, outside, inside = published.split(":")
    bound = {listener.name: listener.address for listener in settings.addresses.client_listeners()}
    told = {listener.name: listener.address for listener in settings.addresses.advertised()}
    assert str(told["OUTSIDE"]) == f"{host}:{outside}"
    assert bound["OUTSIDE"].port == int(inside)
    assert bound["OUTSIDE"].host == bound["INSIDE"].host == "0.0.0.0"
    assert str(told["INSIDE"]) == f"{name}:{bound['INSIDE'].port}"


@pytest.mark.process
@pytest.mark.parametrize("name", [*BROKERS, *CONTROLLERS])
def test_the_health_check_uses_the_port_of_the_node(name: str, volumes: Path) -> None:
    service = services()[name]
    address = settings_of(name, volumes).addresses.http()
    assert address is not None
    probe = " ".join(service["healthcheck"]["test"])
    port, path = re.findall(r'"127\.0\.0\.1", (\d+).*GET (/[a-z/]+)', probe, re.DOTALL)[0]
    assert int(port) == address.port
    assert path in health_routes(Readiness())


@pytest.mark.process
@pytest.mark.parametrize(("status", "code"), [(200, 0), (503, 1)])
def test_the_health_check_asks_the_node_and_no_proxy(status: int, code: int) -> None:
    class Health(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(status if self.path == "/health/ready" else 404)
            self.end_headers()

        def log_message(self, *_: object) -> None: ...

    _, python, flag, program = services()["broker-1"]["healthcheck"]["test"]
    assert (python, flag) == ("python", "-c")
    with HTTPServer(("127.0.0.1", 0), Health) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        nobody = "http://127.0.0.1:9"
        done = subprocess.run(
            [sys.executable, "-c", program.replace("9404", str(server.server_port))],
            env={"http_proxy": nobody, "HTTP_PROXY": nobody, "all_proxy": nobody},
            capture_output=True,
            check=False,
        )
        server.shutdown()
    assert done.returncode == code


@pytest.mark.parametrize("name", ["prometheus", "grafana", "s3"])
def test_a_proxy_in_dockers_settings_does_not_reach_the_services_beside_the_nodes(
    name: str,
) -> None:
    """Docker adds http_proxy where the service names none; an empty value means no proxy."""
    environment = services()[name]["environment"]
    assert environment["http_proxy"] == environment["HTTP_PROXY"] == ""


def test_every_service_that_stays_has_a_check_limits_and_a_restart_policy() -> None:
    for name, service in services().items():
        limits = service["deploy"]["resources"]["limits"]
        assert {"cpus", "memory"} <= limits.keys(), name
        assert service["logging"]["options"]["max-size"], name
        if name not in ("certificates", "format-controllers", "apply"):
            assert service["restart"] == "unless-stopped", name
            assert service["healthcheck"]["test"], name
        for published in service.get("ports", []):
            assert published.startswith("127.0.0.1:"), name


@pytest.mark.process
@pytest.mark.parametrize("name", BROKERS)
def test_one_variable_makes_a_broker_use_the_s3_server(name: str, volumes: Path) -> None:
    assert settings_of(name, volumes).archive.url is None
    chosen = settings_of(name, volumes, {"OTTLA_OTTLA_ARCHIVE_URL": "s3://archive"})
    assert chosen.archive.url == "s3://archive"
    broker, server = services()[name]["environment"], services()["s3"]
    assert broker["AWS_ENDPOINT_URL"] == f"http://s3:{server['ports'][0].rpartition(':')[2]}"
    for variable in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"):
        assert broker[variable] == server["environment"][variable]
    assert server["profiles"] == ["archive"]
    assert "-master.telemetry=false" in server["command"]


def test_prometheus_scrapes_every_node() -> None:
    config = yaml.safe_load((ROOT / "deploy/prometheus/prometheus.yml").read_text("utf-8"))
    targets = {
        target
        for job in config["scrape_configs"]
        for group in job.get("static_configs", [])
        for target in group["targets"]
    }
    assert {f"{name}:9404" for name in (*BROKERS, *CONTROLLERS)} <= targets


def test_one_service_builds_the_image_before_any_node_needs_it() -> None:
    assert [name for name, one in services().items() if "build" in one] == ["certificates"]
    assert all("certificates" in services()[name]["depends_on"] for name in CONTROLLERS)
    assert all(CONTROLLERS[0] in services()[name]["depends_on"] for name in BROKERS)
