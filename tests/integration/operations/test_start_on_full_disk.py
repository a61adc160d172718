"""Records on a full disk can be deleted only while their cluster runs."""

import errno
import sys
from unittest.mock import Mock

from broker.node.output import announce
from ottla.testing import Cluster
from tests.support.cluster.local_user import user as user


def test_a_cluster_starts_and_stops_although_its_state_file_cannot_be_written(user):
    folder = user.folder / ".ottla"
    with Cluster(brokers=1, directory=folder) as cluster:
        topic = cluster.fresh_topic()
    user.well("up", "--detach")  # records that the node is initialised
    user.well("down")
    (folder / "cluster.json.new").mkdir()
    user.well("up", "--detach")
    assert topic in user.well("topic", "list").output
    assert "1 broker stopped" in user.well("down").output


def test_a_node_continues_if_its_output_is_on_a_full_disk(monkeypatch):
    output = Mock(**{"flush.side_effect": OSError(errno.ENOSPC, "No space left on device")})
    monkeypatch.setattr(sys, "stdout", output)
    announce("ready")
    output.write.assert_any_call("ready\n")
