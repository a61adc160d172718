from __future__ import annotations

import json
import re
import stat
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from ottla.tools.local.plan import ClusterPlan, plan_ports
from ottla.tools.local.secure_files import remove_secure_files, write_secure_files

PLAN = ClusterPlan("AAAAAAAAAAAAAAAAAAAAAQ", plan_ports(3, 9092), secure=True)


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    folder = tmp_path / "größe 𝄞"
    folder.mkdir()
    write_secure_files(folder, PLAN)
    return folder


def test_java_finds_the_authority_in_any_folder(folder: Path) -> None:
    text = (folder / "clients" / "java.properties").read_text("ascii")
    value = re.search(r"^ssl\.truststore\.location=(.*)$", text, re.M)
    assert value is not None
    units = re.sub(r"\\u([0-9a-f]{4})", lambda found: chr(int(found[1], 16)), value[1])
    read = units.encode("utf-16-be", "surrogatepass").decode("utf-16-be")
    assert read == str(folder / "certs" / "ca.pem")


def test_all_files_name_the_same_password(folder: Path) -> None:
    clients = folder / "clients"
    password = (clients / "admin.password").read_text().strip()
    assert json.loads((clients / "python.json").read_text())["sasl.password"] == password
    assert f"sasl.password={password}\n" in (clients / "librdkafka.conf").read_text()
    spring = yaml.safe_load((clients / "application.yml").read_text("utf-8"))["spring"]["kafka"]
    assert f'password="{password}"' in spring["properties"]["sasl.jaas.config"]
    assert (clients / ".gitignore").read_text() == "*\n"
    for file in clients.glob("[!.]*"):
        assert stat.S_IMODE(file.stat().st_mode) == 0o600


def test_clients_reach_the_registry_with_tls_unless_it_is_closed(folder: Path) -> None:
    clients = folder / "clients"
    urls = "https://127.0.0.1:10092,https://127.0.0.1:10093,https://127.0.0.1:10094"
    login = f"admin:{(clients / 'admin.password').read_text().strip()}"
    authority = str(folder / "certs" / "ca.pem")
    python = json.loads((clients / "registry.json").read_text())
    assert python == {"url": urls, "basic.auth.user.info": login, "ssl.ca.location": authority}
    spring = yaml.safe_load((clients / "application.yml").read_text("utf-8"))["spring"]["kafka"]
    shared = spring["properties"]
    assert shared["basic.auth.user.info"] == login
    assert shared["schema.registry.ssl.truststore.location"] == shared["ssl.truststore.location"]
    assert f"\nschema.registry.url={urls}\n" in (clients / "java.properties").read_text()
    write_secure_files(folder, replace(PLAN, settings={"http.api.enable": False}))
    assert not (clients / "registry.json").exists()
    assert "schema.registry" not in (clients / "java.properties").read_text()


def test_only_the_settings_for_administration_keep_long_time_outs(folder: Path) -> None:
    text = {file.name: file.read_text("utf-8") for file in (folder / "clients").iterdir()}
    assert "\nrequest.timeout.ms=3000\n" in text["java.properties"]
    assert "\nsocket.timeout.ms=3000\n" in text["librdkafka.conf"]
    assert json.loads(text["python.json"])["socket.timeout.ms"] == "3000"
    spring = yaml.safe_load(text["application.yml"])["spring"]["kafka"]
    for client in ("producer", "consumer"):
        assert spring[client]["properties"]["request.timeout.ms"] == "3000"
    assert "request.timeout.ms" not in spring["properties"]
    assert "timeout.ms" not in text["admin.properties"] + text["admin.json"]


def test_a_later_start_keeps_the_password_and_adds_new_nodes(folder: Path) -> None:
    before = {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}
    write_secure_files(folder, ClusterPlan(PLAN.cluster_id, plan_ports(4, 9092), secure=True))
    after = {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}
    assert {file.name for file in after.keys() - before.keys()} == {"node-4.key", "node-4.pem"}
    changed = {file.name for file in before if before[file] != after[file]}
    assert changed == {
        "application.yml",
        "java.properties",
        "librdkafka.conf",
        "python.json",
        "registry.json",
        "admin.json",
        "admin.properties",
        "revoked.crl",
        "serials.txt",
    }
    remove_secure_files(folder)
    assert not any(folder.iterdir())
