"""The present commands against a cluster of 0.3.0."""

from tests.support.cluster.operating import ottla
from tests.upgrade.mixed_cluster import MixedCluster
from tests.upgrade.releases import released


def test_a_command_works_or_names_the_release_that_it_needs(tmp_path):
    file = tmp_path / "ottla.yaml"
    file.write_text("topics: {orders: {partitions: 2}}")
    with MixedCluster(released("6a00cea"), tmp_path / "cluster", {}) as cluster:
        for command in (f"apply {file} --execute", f"apply {file} --check", "export", "doctor"):
            done = ottla(cluster, f"ottla {command}")
            assert done.code == 0, done
        for command in ("scrub", "scrub status", "healing status", "clock confirm", "mirror list"):
            done = ottla(cluster, f"ottla {command}")
            assert done.code == 1, done
            assert "Ottla 0.4 or later" in " ".join((done.output + done.error).split()), done
