from __future__ import annotations

import errno

import pytest

from storage.process.descriptors import RETRY_PAUSE_MS, WAIT_MS_MAX, retry_on_descriptor_shortage
from tests.support.storage.memory_vfs import MemoryVfs


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("storage.process.descriptors.time.sleep", lambda _: None)


def test_a_step_is_repeated_until_it_finds_a_descriptor() -> None:
    vfs = MemoryVfs()
    vfs.fail("mkdirs", errno.EMFILE, times=5)
    retry_on_descriptor_shortage(vfs.mkdirs, "/made")
    assert vfs.exists("/made")


@pytest.mark.parametrize(
    ("code", "times"), [(errno.EIO, 1), (errno.EMFILE, WAIT_MS_MAX // RETRY_PAUSE_MS + 1)]
)
def test_other_errors_and_a_lasting_shortage_are_raised(code: int, times: int) -> None:
    vfs = MemoryVfs()
    vfs.fail("fsync_dir", code, times=times)
    with pytest.raises(OSError, match=f"Errno {code}"):
        retry_on_descriptor_shortage(vfs.fsync_dir, "/")
