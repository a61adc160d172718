"""A test cluster has write caching only for the folders that it deletes itself."""

import tomllib

from ottla.testing import Cluster
from ottla.tools.local.cluster import LocalCluster


def has_caching(directory):
    (file,) = directory.glob("node-1/*.toml")
    return tomllib.loads(file.read_text("utf-8")).get("ottla.log.write.caching", False)


def test_logs_that_outlive_the_cluster_are_synced(tmp_path):
    with Cluster(1, directory=tmp_path / "cluster") as cluster:
        assert not has_caching(cluster.directory)
    with Cluster(1, settings={"log.dirs": str(tmp_path / "log")}) as cluster:
        assert not has_caching(cluster.directory)


def test_a_temporary_cluster_has_write_caching_until_it_is_detached():
    with Cluster(1) as cluster:
        directory = cluster.directory
        assert has_caching(directory)
        cluster.detach()
    detached = LocalCluster.load(directory)
    try:
        assert not has_caching(directory)
    finally:
        detached.kill_all()
        detached.delete()
