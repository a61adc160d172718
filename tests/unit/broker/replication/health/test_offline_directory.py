"""The finding of an offline log directory names the file and the error."""

import errno
import os
from types import SimpleNamespace

import pytest

from broker.replication.health.replica_health import disk_problems
from controller.metadata.state import ClusterState
from ottla.core.identifiers import NIL_UUID
from storage.directories.directory import LogDirectory, StopState
from storage.errors import is_resource_shortage
from storage.vfs import OpenMode, OsVfs, real


def failed_write(path, monkeypatch, number):
    """Return the error of a write to an open file, for which the kernel names no path."""

    def refuse(*_):
        raise OSError(number, os.strerror(number))

    file = OsVfs().open(str(path), OpenMode.CREATE)
    monkeypatch.setattr(real, "_pwrite", refuse)
    with pytest.raises(OSError, match=os.strerror(number)) as raised:
        file.write(b"record")
    return raised.value


@pytest.mark.parametrize("number", [errno.EPERM, errno.EIO])
def test_the_finding_names_the_file_and_advises_a_new_disk_only_for_its_fault(
    tmp_path, monkeypatch, number
):
    path = tmp_path / "0.log"
    directory = LogDirectory(str(tmp_path), NIL_UUID, StopState.CLEAN)
    directory.fail(failed_write(path, monkeypatch, number))
    (problem,) = disk_problems(SimpleNamespace(directories=[directory]), {}, ClusterState(), 1)
    assert f"{os.strerror(number)}: '{path}'" in problem.cause
    assert problem.steps[0].path == str(path)
    assert any(step.loses_records for step in problem.steps) == (number == errno.EIO)


def test_a_write_that_lacks_memory_is_still_not_retried(tmp_path, monkeypatch):
    assert not is_resource_shortage(failed_write(tmp_path / "0.log", monkeypatch, errno.ENOMEM))
