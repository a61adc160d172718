from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from ottla.cli.options.folder import chosen_cluster, existing_cluster, running_bootstrap
from ottla.core.errors import ConfigError, OttlaError
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.plan import ClusterPlan, plan_ports


def test_a_folder_without_a_cluster_is_named_with_the_remedy(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="there is no cluster in .*; start one with 'ottla up'"):
        existing_cluster(tmp_path)


def test_a_stopped_cluster_has_no_bootstrap(tmp_path: Path) -> None:
    LocalCluster.create(tmp_path, ClusterPlan("A" * 22, plan_ports(1, 9092)))
    with pytest.raises(OttlaError, match="the cluster is stopped; start it with 'ottla up'"):
        running_bootstrap(existing_cluster(tmp_path))


class Typed:
    """What was typed, of the options that a command has."""

    def __init__(self, *names: str) -> None:
        self._names = names

    def get_parameter_source(self, name: str) -> Any:
        return SimpleNamespace(name="COMMANDLINE" if name in self._names else "ENVIRONMENT")


def chosen(typed: tuple[str, ...], data: Path, bootstrap: str | None = None) -> tuple[bool, str]:
    cluster, target = chosen_cluster(cast(Any, Typed(*typed)), data, bootstrap)
    return cluster is not None, target.bootstrap


def test_what_is_typed_chooses_the_cluster_before_variables_do(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    LocalCluster.create(tmp_path, ClusterPlan("A" * 22, plan_ports(1, 9192)))
    monkeypatch.setenv("OTTLA_DATA", str(tmp_path))
    assert chosen((), tmp_path) == (True, "127.0.0.1:9192")
    monkeypatch.setenv("OTTLA_BOOTSTRAP", "other:1")
    assert chosen((), tmp_path) == (False, "other:1")
    assert chosen(("data",), tmp_path) == (True, "127.0.0.1:9192")
    assert chosen(("data",), tmp_path, "typed:1") == (False, "typed:1")


def test_without_a_folder_the_usual_address_is_asked(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("OTTLA_DATA", str(tmp_path / "none"))
    monkeypatch.setattr("ottla.client.settings.discovery.accepts_connections", lambda _: False)
    assert chosen((), tmp_path / "none") == (False, "127.0.0.1:9092")
    with pytest.raises(ConfigError, match="there is no cluster in"):
        chosen(("data",), tmp_path / "none")
