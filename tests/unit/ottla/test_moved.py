"""Programs that were written for an earlier release find every name at its old place."""

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

import ottla
from ottla.app.failures import is_connection_error
from ottla.moved import MODULES
from ottla.schemas.formats import InvalidValue
from ottla.schemas.json_schema_graph import link
from ottla.schemas.json_schema_validation import validate
from tests.support.paths import existing_module

LINES = Path(__file__).with_name("released_names.txt").read_text().splitlines()
RELEASED = {line.split()[0]: line.split()[1:] for line in LINES if not line.startswith("#")}


def test_every_released_name_is_importable():
    missing = []
    for place, names in RELEASED.items():
        if place == ".app.django.models":  # needs a Django project, as in the outbox's tests
            continue
        module = import_module(place, "ottla")
        missing += [f"{module.__name__}.{name}" for name in names if not hasattr(module, name)]
    assert missing == []


def test_each_moved_module_was_released_and_has_no_file():
    for old in MODULES:
        assert f".{old}" in RELEASED
        assert not Path(*ottla.__path__, *old.split(".")).with_suffix(".py").exists()


def test_a_renamed_class_is_the_same_class_under_its_old_name():
    engine = __import__("ottla.app.engine", fromlist=["lane", "partition_queue"])
    assert engine.lane.Lane is engine.partition_queue.PartitionQueue


def test_a_class_of_a_moved_package_is_the_same_class_at_its_old_place():
    old, new = import_module("ottla.local.cluster"), import_module("ottla.tools.local.cluster")
    assert old.LocalCluster is new.LocalCluster


@pytest.mark.parametrize(
    ("place", "old", "new"),
    [
        ("app.listener.Listener", "returned", "answer_annotation"),
        ("app.relay.tables.NewEvent", "row_sync", "build_row_blocking"),
        ("core.security.acls.AclFilter", "only_match", "as_exact_acl"),
        ("tools.local.cluster.LocalCluster", "holds_partitions", "has_partition_logs"),
        ("tools.local.cluster.LocalCluster", "has_taken_port", "has_port_conflict"),
    ],
)
def test_a_renamed_method_keeps_its_released_name(place, old, new):
    module, _, name = place.rpartition(".")
    owner = getattr(import_module(f"ottla.{module}"), name)
    assert getattr(owner, old) is getattr(owner, new)


def test_released_functions_that_the_package_does_not_call_still_work():
    assert is_connection_error(ConnectionRefusedError())
    assert not is_connection_error(KeyError())
    graph = link({"type": "string"}, {})
    validate(*graph, "a", size_bytes=3)
    with pytest.raises(InvalidValue):
        validate(*graph, 1, size_bytes=1)


@pytest.mark.parametrize("name", ["ottla.core.nothing", "ottla.local.nothing"])
def test_a_module_that_never_existed_is_not_found(name):
    with pytest.raises(ModuleNotFoundError, match=f"No module named '{name}'"):
        import_module(name)


@pytest.mark.process
def test_current_modules_do_not_load_the_table():
    code = (
        "import sys, ottla.cli.main; from ottla.client import Admin; ottla.cli.main.build_app();"
        f"sys.exit('{existing_module('ottla.moved')}' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_without_the_server_only_its_own_modules_are_missing(monkeypatch):
    of_server = {old for old, new in MODULES.items() if not new.startswith("ottla.")}
    assert of_server == {"core.settings", "core.tasks"}
    monkeypatch.setitem(sys.modules, "ottla_server", None)
    monkeypatch.delitem(sys.modules, "ottla.core.tasks", raising=False)
    with pytest.raises(ModuleNotFoundError, match="part of the server; install it with: .*pip"):
        import_module("ottla.core.tasks")
