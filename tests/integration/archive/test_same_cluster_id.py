"""A second cluster from the same settings, as in a restore drill with the same compose file."""

from dataclasses import replace

from ottla.testing import Cluster
from tests.support.cluster.operating import ottla, reported

CLUSTER_ID = "b3R0bGEtY29tcG9zZS0wMQ"


class ClusterWithFixedId(Cluster):
    def _plan(self, *arguments):
        return replace(super()._plan(*arguments), cluster_id=CLUSTER_ID)


def objects(archive):
    return {path: path.read_bytes() for path in archive.rglob("*") if path.is_file()}


def test_a_new_cluster_with_the_owners_id_leaves_the_archive_alone(tmp_path):
    with ClusterWithFixedId(1, archive=tmp_path) as owner:
        owner.fresh_topic()
        assert ottla(owner, "ottla backup create kept").returncode == 0
    before = objects(tmp_path)
    with ClusterWithFixedId(1, archive=tmp_path) as second:
        for command in ("backup prune", "backup create new", f"restore --cluster-id {CLUSTER_ID}"):
            assert "the same cluster.id" in ottla(second, f"ottla {command}").stderr
        assert "--new-cluster-id" in reported(second, 1, "archive_foreign")
    assert objects(tmp_path) == before
