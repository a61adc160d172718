"""The operator tells a healthy voter from a node that runs without the voter's disk."""

import pytest

from controller.quorum.bootstrap import format_joining_voter, read_mark
from ottla.client.model import QuorumDescription, QuorumReplica
from storage.vfs.real import OsVfs
from tests.advice.case import Setup
from tests.advice.literal_operator import Operator
from tests.advice.real_site import CLUSTER_ID, RealSite


@pytest.mark.parametrize("disk", ["own", "unknown", "emptied", "damaged", "other"])
def test_a_voter_that_has_just_responded_is_healthy_unless_its_node_has_another_disk(
    disk, tmp_path, monkeypatch
):
    site = RealSite(Setup(brokers=1), tmp_path)
    monkeypatch.setattr(site, "running", lambda: {1})
    folder = site.settings[1]["metadata.log.dir"]
    format_joining_voter(folder, CLUSTER_ID, 1, vfs=OsVfs())
    own_id = read_mark(folder, OsVfs()).directory_id
    mark = site.folder(1) / "metadata/voter.mark"
    if disk == "emptied":
        mark.unlink()
    elif disk == "damaged":
        mark.write_bytes(b"damaged")
    directory_id = {"unknown": None, "other": b"the absent disk."}.get(disk, own_id)
    voter = QuorumReplica(1, directory_id, 9, 0, 1_000, 1_000)
    quorum = QuorumDescription(1, 1, 9, voters=(voter,), observers=(), listeners={})
    assert Operator(site, ())._healthy_voters(quorum) == (set() if disk == "other" else {1})
