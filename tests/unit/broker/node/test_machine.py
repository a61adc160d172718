from __future__ import annotations

from pathlib import Path

import pytest

from broker.node.machine import check_no_broker_is_left_out, derive_broker_settings
from broker.server.settings import NodeSettings
from broker.server.settings.loading import load_node_settings
from broker.settings.loading import LoadedSettings
from ottla.core.errors import ConfigError


def node(**changes: str) -> LoadedSettings[NodeSettings]:
    values = {
        "node_id": "2",
        "cluster_id": "A" * 21 + "Q",
        "log_dirs": "/a,/b",
        "listeners": "PLAINTEXT://[::1]:9092",
        "controller_quorum_voters": "2@127.0.0.1:29092",
        "controller_quorum_bootstrap_servers": "127.0.0.1:19092",
        **changes,
    }
    return load_node_settings("", {f"OTTLA_{name.upper()}": text for name, text in values.items()})


def settings(count: int, **changes: str) -> list[NodeSettings]:
    return [broker.settings for broker in derive_broker_settings(node(**changes), count)]


def test_further_brokers_have_their_own_ids_ports_and_files() -> None:
    first, _, third = settings(
        3,
        advertised_listeners="PLAINTEXT://localhost:443",
        http_listener="127.0.0.1:10092",
        log_file="/x/server.log",
        audit_log_file="/x/audit",
    )
    assert (first.node_id, first.identity.log_dirs) == (2, ("/a", "/b"))
    assert (first.identity.is_controller, third.identity.is_controller) == (True, False)
    assert (third.node_id, third.replication.node_id) == (2002, 2002)
    assert third.identity.log_dirs == ("/a/node.2002", "/b/node.2002")
    assert third.addresses.listeners == ("PLAINTEXT://[::1]:9094",)
    assert third.addresses.advertised_listeners == ("PLAINTEXT://localhost:445",)
    assert third.addresses.advertised_internal().port == 19094
    assert third.addresses.http_listener == "127.0.0.1:10094"
    assert (third.process_log.file, third.audit.file) == ("/x/server.2002.log", "/x/audit.2002")


def test_the_count_changes_the_settings_of_no_broker() -> None:
    assert settings(5)[:2] == settings(2)


def test_the_machine_is_the_rack_unless_the_settings_name_one() -> None:
    assert {one.identity.rack for one in settings(2)} == {"machine-2"}
    assert {one.identity.rack for one in settings(2, broker_rack="zone")} == {"zone"}


@pytest.mark.parametrize(
    ("count", "changes", "sentence"),
    [
        (0, {}, "between 1 and 256"),
        (2, {"process_roles": "controller"}, "needs the role broker"),
        (3, {"http_listener": "[::1]:9094"}, "would both use port 9094; .* at least 3 apart"),
        (2, {"http_listener": "[::1]:65535"}, "port 65536 is not between"),
        (2, {"listeners": "PLAINTEXT://host"}, "expected NAME://host:port"),
        (2, {"node_id": str(2**31 - 1)}, "node.id is too high"),
    ],
)
def test_brokers_that_cannot_run_together_are_refused(
    count: int, changes: dict[str, str], sentence: str
) -> None:
    with pytest.raises(ConfigError, match=sentence):
        settings(count, **changes)


def test_an_id_that_another_machine_may_derive_gets_a_warning() -> None:
    assert "no other node" in settings(2, node_id="1002", process_roles="broker")[1].remarks[0]


def test_a_broker_is_left_out_only_when_it_has_no_replicas(tmp_path: Path) -> None:
    replica = tmp_path / "node.2002" / "orders-0"
    replica.mkdir(parents=True)
    (tmp_path / "node.1002-0").mkdir()  # a partition of the first broker
    brokers = settings(3, log_dirs=f"{tmp_path}/absent,{tmp_path}")
    check_no_broker_is_left_out(brokers)
    with pytest.raises(ConfigError, match="--brokers 3, and run 'ottla broker drain 2002'"):
        check_no_broker_is_left_out(brokers[:2])
    replica.rmdir()
    check_no_broker_is_left_out(brokers[:1])
