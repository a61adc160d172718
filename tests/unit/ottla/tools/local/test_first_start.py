from pathlib import Path

import pytest

from ottla.core.errors import ConfigError
from ottla.tools.local.cluster import LocalCluster, locked
from ottla.tools.local.first_start import left_as_found, missing_folders
from ottla.tools.local.plan import ClusterPlan, plan_ports

PLAN = ClusterPlan("A" * 22, plan_ports(1, 9092))


def fail(directory: Path, *, with_topic: bool = False) -> None:
    """A first start that creates the cluster and then fails."""
    made = missing_folders(directory)
    with (  # noqa: PT012
        pytest.raises(KeyboardInterrupt),
        locked(directory),
        left_as_found(directory, made),
    ):
        if not LocalCluster.exists_in(directory):
            LocalCluster.create(directory, PLAN)
        log = directory / "node-1" / "log"
        log.mkdir(parents=True, exist_ok=True)
        (log / "meta.properties").write_text("")
        if with_topic:
            (log / "orders-0").mkdir()
        raise KeyboardInterrupt


def test_a_first_start_that_fails_leaves_no_folder_of_its_own(tmp_path: Path) -> None:
    fail(tmp_path / "a" / "b")
    assert list(tmp_path.iterdir()) == []


def test_a_folder_of_the_user_stays_with_what_is_in_it(tmp_path: Path) -> None:
    (tmp_path / "mine").mkdir()
    (tmp_path / "mine" / ".gitignore").write_text("*.log\n")
    fail(tmp_path / "mine")
    assert [path.name for path in (tmp_path / "mine").iterdir()] == [".gitignore"]
    assert (tmp_path / "mine" / ".gitignore").read_text() == "*.log\n"


def test_an_empty_folder_of_the_user_stays(tmp_path: Path) -> None:
    (tmp_path / "mine").mkdir()
    fail(tmp_path / "mine")
    assert list((tmp_path / "mine").iterdir()) == []


def test_a_cluster_with_a_topic_is_never_deleted(tmp_path: Path) -> None:
    fail(tmp_path / "data", with_topic=True)
    assert (tmp_path / "data" / "node-1" / "log" / "orders-0").is_dir()
    assert LocalCluster.load(tmp_path / "data") is not None


def test_a_cluster_that_was_there_before_stays(tmp_path: Path) -> None:
    LocalCluster.create(tmp_path / "data", PLAN)
    fail(tmp_path / "data")
    assert LocalCluster.load(tmp_path / "data") is not None


def test_a_failure_before_the_cluster_exists_leaves_no_lock_file(tmp_path: Path) -> None:
    directory = tmp_path / "data"
    made = missing_folders(directory)
    with pytest.raises(ValueError), locked(directory), left_as_found(directory, made):
        raise ValueError
    assert not directory.exists()


def test_no_cluster_is_created_over_the_folders_of_another(tmp_path: Path) -> None:
    (tmp_path / "node-1").mkdir()
    (tmp_path / "node-1" / "node.toml").write_text("node.id = 1")
    with pytest.raises(ConfigError, match="ottla-server --config"), left_as_found(tmp_path, []):
        LocalCluster.create(tmp_path, PLAN)
    assert [path.name for path in tmp_path.rglob("*")] == ["node-1", "node.toml"]
