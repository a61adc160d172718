"""Only the nodes that a test has started have a control channel."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from ottla.core.errors import OttlaError
from ottla.testing import Cluster
from tests.support.cluster.shell import OTTLA


def named_unix_sockets(pid: int) -> set[Path]:
    opened = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            opened.add(os.readlink(descriptor))
    rows = [line.split() for line in Path(f"/proc/{pid}/net/unix").read_text().splitlines()]
    return {Path(row[7]) for row in rows if len(row) > 7 and f"socket:[{row[6]}]" in opened}


@pytest.mark.skipif(sys.platform != "linux", reason="reads /proc")
def test_the_same_node_has_a_private_channel_in_a_test_and_none_under_ottla_up(
    tmp_path, monkeypatch
):
    deep = tmp_path / ("long" * 40)
    deep.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(deep))
    with Cluster(1, directory=deep / "cluster") as cluster:
        (path,) = named_unix_sockets(cluster.pid(1))
        assert not path.stat().st_mode & 0o077
        assert not path.parent.stat().st_mode & 0o077
        with pytest.raises(OttlaError, match="node 1: there is no command 'dance'"):
            cluster._control.keep("dance")
        assert cluster._control.call(1, "identify") == 1
        cluster.kill(1)
        fault = cluster.fail("Fetch", "CORRUPT_MESSAGE")

        up = [OTTLA, "up", "--detach", "--data", cluster.directory]
        subprocess.run(up, check=True, timeout=120, cwd=tmp_path)
        assert not named_unix_sockets(cluster.pid(1))
        with pytest.raises(OttlaError, match="this test did not start it"):
            cluster.fill_disk(1)
    assert not path.parent.exists()
    fault.undo()
    assert fault.hits == 0
