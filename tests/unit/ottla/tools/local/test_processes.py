import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from ottla.core.system import operating_system
from ottla.tools.local.processes import (
    NodeProcess,
    ProcessIdentity,
    is_locked,
    lock_holder,
    process_started,
)
from tests.support.waiting import wait_until

HOLD = "import fcntl, sys; f = open(sys.argv[1]); fcntl.flock(f, fcntl.LOCK_EX); print(); input()"


def own_start() -> str:
    started = process_started(os.getpid())
    assert started is not None
    return started


def test_a_process_is_known_by_id_and_start_time() -> None:
    assert ProcessIdentity(os.getpid(), own_start()).is_alive()


def test_a_recycled_process_id_is_never_signalled() -> None:
    recycled = ProcessIdentity(os.getpid(), "another start")
    assert not recycled.is_alive()
    assert not recycled.send(signal.SIGKILL)  # else this test would not be here to pass


@pytest.mark.process
def test_a_process_that_ended_is_gone_even_before_it_is_reaped() -> None:
    child = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    started = process_started(child.pid)
    assert started is not None
    process = NodeProcess(1, ProcessIdentity(child.pid, started), child)
    assert process.is_alive()
    assert process.exit_code() is None
    process.send(signal.SIGKILL)
    assert process.wait_ended(30)
    assert process.exit_code() == -signal.SIGKILL
    assert not process.send(signal.SIGTERM)
    assert child.stdin is not None
    child.stdin.close()


@pytest.mark.process
@pytest.mark.skipif(not Path("/proc/self/stat").exists(), reason="reads /proc")
def test_a_process_runs_until_its_last_thread_has_ended() -> None:
    """A thread that waits for a disk outlasts a kill, and keeps the node's ports and locks."""
    code = (
        "import ctypes, threading as t; t.Thread(target=t.Event().wait).start(); "
        "input(); ctypes.CDLL(None).pthread_exit(None)"
    )
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, bufsize=0) as child:
        try:
            process = NodeProcess(1, ProcessIdentity(child.pid, process_started(child.pid)))
            child.stdin.write(b"\n")
            wait_until(lambda: ") Z " in Path(f"/proc/{child.pid}/stat").read_text())
            assert process.is_alive()
        finally:
            child.kill()
        assert process.wait_ended(60)


def test_no_process_has_no_start() -> None:
    assert process_started(2**22 + 1) is None


@pytest.mark.process
def test_the_process_that_holds_a_lock_is_found_until_it_ends(tmp_path: Path) -> None:
    lock_file = tmp_path / "a lock"
    lock_file.touch()
    assert lock_holder(lock_file) is None
    assert not is_locked(lock_file)
    with subprocess.Popen(
        [sys.executable, "-c", HOLD, str(lock_file)], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        assert holder.stdout is not None
        holder.stdout.readline()
        started = process_started(holder.pid)
        assert started is not None
        assert lock_holder(lock_file) == ProcessIdentity(holder.pid, started)
        assert is_locked(lock_file)
        (tmp_path / "copy").write_bytes(lock_file.read_bytes())
        assert lock_holder(tmp_path / "copy") is None
        holder.communicate(b"\n", timeout=30)
    assert lock_holder(lock_file) is None


def test_a_file_that_is_missing_is_not_locked(tmp_path: Path) -> None:
    assert lock_holder(tmp_path / "missing") is None
    assert not is_locked(tmp_path / "missing")


@pytest.mark.skipif(not sys.platform.startswith("linux"), reason="reads /proc")
def test_only_the_holder_counts_not_who_waits_nor_another_kind_of_lock(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock_file, locks = tmp_path / "lock", tmp_path / "locks"
    lock_file.touch()
    found = lock_file.stat()
    where = f"{os.major(found.st_dev):02x}:{os.minor(found.st_dev):02x}:{found.st_ino}"
    monkeypatch.setattr(operating_system, "LOCKS_FILE", locks)
    locks.write_text(
        f"1: POSIX  ADVISORY  WRITE {os.getpid()} {where} 0 EOF\n"
        f"1: -> FLOCK  ADVISORY  WRITE {os.getpid()} {where} 0 EOF\n"
        f"2: FLOCK  ADVISORY  WRITE {os.getpid()} 00:01:{found.st_ino} 0 EOF\n"
    )
    assert lock_holder(lock_file) is None
    locks.write_text(f"1: FLOCK  ADVISORY  WRITE {os.getpid()} {where} 0 EOF\n")
    holder = lock_holder(lock_file)
    assert holder is not None
    assert holder.pid == os.getpid()
