"""Everything that differs between Linux, macOS and Windows. Other modules use system-specific
features only through this one.

Linux runs everything. macOS runs everything too, with the substitutes that the functions here
describe. Windows runs clients and applications, but no nodes (`require_posix`).

Features are detected one by one, not by the name of the system: a sandbox may hide /proc, and the
tests remove features to imitate the other systems (tests/support/machine/other_systems.py).
"""

from __future__ import annotations

import contextlib
import errno
import functools
import mmap
import os
import re
import signal
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from importlib import import_module
from io import FileIO
from pathlib import Path
from typing import Any, Final, NamedTuple, cast
lazy import ctypes
lazy import subprocess
lazy import tempfile

from ottla.core.errors import OttlaError


def _optional_module(name: str) -> Any:
    try:
        return import_module(name)
    except ImportError:
        return None


# These aliases are typed as Any, because a type checker knows only the attributes that exist on one
# system.
_os: Final[Any] = os
_signal: Final[Any] = signal
_time: Final[Any] = time
_fcntl: Final = _optional_module("fcntl")

PLATFORM: Final[str] = sys.platform
"""The name of the system, for reports. Code should test for a capability instead."""
IS_POSIX: Final = _fcntl is not None and sys.platform != "win32"
LOCKS_FILE = Path("/proc/locks")

_COMMAND_TIMEOUT_SECONDS: Final = 10.0
_PARENT_POLL_SECONDS: Final = 0.02
_PR_SET_PDEATHSIG: Final = 1
_SO_BUF_LOCK: Final = 72
_SYNC_FILE_RANGE_WAIT_AFTER: Final = 4
_SYNC_FILE_RANGE_WRITE: Final = 2
DIRECT_BYTES: Final = 4_096
"""The alignment and the unit of size for direct I/O."""
_DESCRIPTOR_LIMITS_TO_TRY: Final = (
    1 << 20,
    245_760,
    122_880,
    61_440,
    49_152,
    24_576,
    10_240,
    4_096,
)
"""The descriptor limits to try. They include the usual kern.maxfilesperproc values of macOS."""


def require_posix(subject: str = "a local cluster") -> None:
    """Raise OttlaError on Windows, which lacks the locks and signals that nodes need."""
    if not IS_POSIX:
        raise OttlaError(
            f"{subject} needs Linux or macOS; on Windows, use WSL 2, or start a cluster with "
            "docker compose and connect to it with --bootstrap"
        )


_SUSPEND_AWARE_CLOCK_ID: Final[int | None] = getattr(
    time, "CLOCK_BOOTTIME", getattr(time, "CLOCK_MONOTONIC", None)
)


def elapsed_ms() -> int:
    """Return monotonic time that includes a suspension of the machine. Only nodes may call this.

    `time.monotonic` excludes a suspension. The CLOCK_MONOTONIC of macOS includes it, unlike that of
    Linux.
    """
    nanoseconds: int = _time.clock_gettime_ns(_SUSPEND_AWARE_CLOCK_ID)
    return nanoseconds // 1_000_000


# Sockets

SEND_MORE: Final[int] = getattr(socket, "MSG_MORE", 0)
"""A flag of `send`: the kernel keeps the bytes until it can fill a packet with the next ones."""

HAS_SENDFILE: Final = bool(SEND_MORE) and hasattr(os, "sendfile")
"""Whether the system has Linux's sendfile.

The sendfile of macOS is not used: if a signal interrupts it, Python repeats the call, and the peer
receives some bytes twice.
"""


def send_file(connection: socket.socket, descriptor: int, position: int, size: int) -> int:
    """Send up to `size` bytes of a file, and return their number. Needs HAS_SENDFILE."""
    sent: int = _os.sendfile(connection.fileno(), descriptor, position, size)
    return sent


def detect_dead_peer(connection: socket.socket, seconds: int) -> None:
    """Let the kernel end a TCP connection whose peer acknowledges nothing for this long.

    On macOS the bound holds only while the connection is idle.
    """
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", seconds // 2),
        ("TCP_KEEPALIVE", seconds // 2),  # the same option on macOS
        ("TCP_KEEPINTVL", seconds // 4),
        ("TCP_KEEPCNT", 2),
        ("TCP_USER_TIMEOUT", 1000 * seconds),
    ):
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


_ESTABLISHED_STATE_BY_OPTION: Final = {"TCP_INFO": 1, "TCP_CONNECTION_INFO": 4}
"""The socket options of Linux and macOS whose first byte is the TCP state, each with the value of
that byte for an established connection.
"""


def has_peer_closed(connection: socket.socket) -> bool:
    """Return whether the peer has closed a TCP connection, even if bytes before its end
    are unread.
    """
    for name, established in _ESTABLISHED_STATE_BY_OPTION.items():
        if (option := getattr(socket, name, None)) is not None:
            try:
                return connection.getsockopt(socket.IPPROTO_TCP, option, 256)[0] != established
            except OSError, ValueError:
                return True
    return False


class TcpState(NamedTuple):
    arrival_counter: int = 0
    """A counter that grows when new bytes reach the socket, even if they arrive out of order after
    a lost packet.
    """
    shortest_round_trip_ms: float = 0
    recent_round_trip_ms: float = 0
    """The smoothed mean of the round trip, plus twice its deviation."""


_TCP_INFO_STRUCT: Final = struct.Struct("=68xII52xQ12xI72xI")
"""The fields rtt, rttvar, bytes_received, min_rtt and rcv_ooopack of Linux's struct tcp_info."""


def read_tcp_state(connection: socket.socket) -> TcpState:
    """Return what the kernel has measured. All values are 0 on macOS, and for a closed socket."""
    option = getattr(socket, "TCP_INFO", None)
    if option is None:
        return TcpState()
    try:
        info = connection.getsockopt(socket.IPPROTO_TCP, option, _TCP_INFO_STRUCT.size)
    except OSError, ValueError:
        return TcpState()
    info = info.ljust(_TCP_INFO_STRUCT.size, b"\0")  # an older kernel has fewer fields
    mean_us, deviation_us, received, shortest_us, out_of_order = _TCP_INFO_STRUCT.unpack(info)
    if not mean_us:  # the other times are placeholders until the first measurement
        return TcpState(received + out_of_order)
    return TcpState(
        received + out_of_order, shortest_us / 1000, (mean_us + 2 * deviation_us) / 1000
    )


# Files

_FULL_SYNC: Final[int | None] = getattr(_fcntl, "F_FULLFSYNC", None)
NO_FOLDER_SYNC_ERRORS: Final = (errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP)
"""The errors of a file system that cannot sync folders at all. They report no lost write."""
_READ_NOWAIT: int | None = getattr(os, "RWF_NOWAIT", 8) if IS_POSIX else None


def sync(descriptor: int, *, is_folder: bool = False) -> None:
    """Make the bytes and the size of a file, or the names in a folder, survive a power cut."""
    if _FULL_SYNC is not None:  # the fsync of macOS leaves the data in the drive's cache
        try:
            _fcntl.fcntl(descriptor, _FULL_SYNC)
        except OSError as error:
            # Network file systems lack the call. Any other error is a failed sync.
            if error.errno not in (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL):
                raise
        else:
            return
    if is_folder or not hasattr(os, "fdatasync"):
        os.fsync(descriptor)
    else:
        _os.fdatasync(descriptor)


def sync_folder(path: str | os.PathLike[str]) -> bool:
    """Make the names in a folder survive a power cut.

    Returns False if the file system cannot sync folders, like some network shares and folders that
    a virtual machine shares with its host. Raises OSError if the sync fails.
    """
    descriptor = os.open(path or ".", os.O_RDONLY | _os.O_DIRECTORY)
    try:
        sync(descriptor, is_folder=True)
    except OSError as error:
        if error.errno not in NO_FOLDER_SYNC_ERRORS:
            raise
        return False
    finally:
        os.close(descriptor)
    return True


def begin_sync(descriptor: int) -> int | None:
    """Start to pass a file's bytes to the disk, before a `sync` of several files.

    On macOS the bytes reach the drive's cache, and the file's device number is returned. One `sync`
    of any file on that device then makes them durable. Returns None if the file needs its own
    `sync`.
    """
    if _FULL_SYNC is not None:
        os.fsync(descriptor)
        return os.fstat(descriptor).st_dev
    if (sync_file_range := _load_sync_file_range()) is not None:
        sync_file_range(descriptor, 0, 0, _SYNC_FILE_RANGE_WRITE)  # the sync reports any error
    return None


def has_full_sync() -> bool:
    """Whether one `sync` makes all files of a device durable whose `begin_sync` has ended."""
    return _FULL_SYNC is not None


def can_sync_file_system(path: str) -> bool:
    """Whether `sync_file_system` makes all files durable there, and reports every error.

    Linux reports the errors of write-back from 5.8 on, and those of a commit from 5.17 on.
    """
    if _load_syncfs() is None or (mount := mount_of(path)) is None:
        return False
    release = tuple(map(int, re.findall(r"\d+", _os.uname().release)[:2]))
    return release >= (5, 17) and mount[1] in ("ext4", "xfs", "btrfs")


def sync_file_system(descriptor: int) -> None:
    """Make all files and folders durable that share a file system with a regular file.

    Raises OSError if any write to that file system has failed since the descriptor was opened, and
    no earlier call has reported that.
    """
    if _load_syncfs()(descriptor):
        code = _optional_module("ctypes").get_errno()
        raise OSError(code, os.strerror(code))
    sync(descriptor)  # XFS empties the drive's cache only if its log had changes


@functools.cache
def _load_syncfs() -> Any:
    ctypes = _optional_module("ctypes")
    return getattr(ctypes.CDLL(None, use_errno=True), "syncfs", None) if ctypes else None


def dirty_bytes() -> int | None:
    """Return how many bytes of the page cache have yet to reach any disk, or None if unknown."""
    try:
        text = Path("/proc/meminfo").read_text(encoding="ascii")
    except OSError:
        return None
    sizes = re.findall(r"^(?:Dirty|Writeback): +(\d+) kB", text, re.MULTILINE)
    return 1024 * sum(map(int, sizes)) if sizes else None


def read_without_waiting(
    descriptor: int, buffers: Sequence[bytearray | memoryview], position: int
) -> int | None:
    """Fill `buffers` from the page cache, and return the number of bytes.

    Returns None if the first byte is not cached. Returns 0 if the file ends here, or if the system
    cannot read without waiting.
    """
    global _READ_NOWAIT
    if (flag := _READ_NOWAIT) is None:
        return 0
    try:
        count: int = _preadv(descriptor, buffers, position, flag)
    except BlockingIOError:
        return None
    except OSError as error:
        if error.errno not in (errno.EOPNOTSUPP, errno.EINVAL):
            raise
        _READ_NOWAIT = None
        return 0
    return count


@functools.cache
def _preadv2_of_libc() -> Any:
    function = getattr(ctypes.CDLL(None, use_errno=True), "preadv64v2", None)
    if function is not None:
        number = ctypes.c_int
        function.argtypes = (number, ctypes.c_char_p, number, ctypes.c_int64, number)
        function.restype = ctypes.c_ssize_t
    return function


def _preadv_through_libc(
    descriptor: int, buffers: Sequence[bytearray | memoryview], position: int, flags: int
) -> int:
    """Call preadv with flags through libc. A Python for an old libc (conda-forge's) lacks that."""
    if (function := _preadv2_of_libc()) is None:
        raise OSError(errno.EOPNOTSUPP, "this system has no preadv2")
    vectors = [
        struct.pack("PN", ctypes.addressof(ctypes.c_char.from_buffer(buffer)), len(buffer))
        for buffer in buffers
        if buffer
    ]
    count: int = function(descriptor, b"".join(vectors), len(vectors), position, flags)
    if count < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return count


_preadv: Any = _os.preadv if hasattr(os, "RWF_NOWAIT") else _preadv_through_libc


def read_ahead(descriptor: int, position: int, size: int) -> None:
    """Advise the kernel to load these bytes of a file. It may ignore the advice."""
    if hasattr(os, "posix_fadvise"):
        with contextlib.suppress(OSError):
            _os.posix_fadvise(descriptor, position, size, _os.POSIX_FADV_WILLNEED)


def drop_cached_pages(descriptor: int, position: int, size: int) -> None:
    """Advise the kernel to forget these synced bytes of a file. Raises OSError.

    This does nothing where `read_without_waiting` does not work, because a later read of these
    bytes would then block the event loop.
    """
    if hasattr(os, "posix_fadvise") and read_without_waiting(descriptor, [bytearray(1)], 0) != 0:
        _os.posix_fadvise(descriptor, position, size, _os.POSIX_FADV_DONTNEED)


def write_directly(descriptor: int, data: memoryview, position: int) -> int:
    """Write the whole pages of `data` without a copy in the page cache. This does not sync.

    Returns the number of bytes. That is 0 if the file system cannot write directly, or if `data` or
    `position` is not aligned.
    """
    size = len(data) - len(data) % DIRECT_BYTES
    if not (size and hasattr(os, "O_DIRECT")):
        return 0
    flags = _fcntl.fcntl(descriptor, _fcntl.F_GETFL)
    try:
        _fcntl.fcntl(descriptor, _fcntl.F_SETFL, flags | _os.O_DIRECT)
        count: int = _os.pwrite(descriptor, data[:size], position)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EOPNOTSUPP):
            raise
        return 0
    finally:
        _fcntl.fcntl(descriptor, _fcntl.F_SETFL, flags)
    return count


def open_for_direct_reads(descriptor: int, path: str) -> int | None:
    """Return a second descriptor of an open file, for aligned reads past the page cache.

    Returns None if the file system cannot read directly, or if the file is not found under any
    name. On macOS, reads add nothing to the cache, but still use what it has.
    """
    flags = os.O_RDONLY | getattr(os, "O_DIRECT", 0)
    for name in (f"/proc/self/fd/{descriptor}", path):  # the first also finds a renamed file
        try:
            second = open_file(name, flags, 0)
        except OSError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                raise
            continue
        with contextlib.suppress(OSError):
            if os.path.sameopenfile(descriptor, second):
                if hasattr(_fcntl, "F_NOCACHE"):
                    _fcntl.fcntl(second, _fcntl.F_NOCACHE, 1)
                return second
        os.close(second)
    return None


def prefer_huge_pages(memory: mmap.mmap) -> None:
    """Advise Linux to use pages of 2 MiB. `write_directly` then gives the disk a few large pieces
    instead of thousands, which halves the time of a virtual disk."""
    if (advice := getattr(mmap, "MADV_HUGEPAGE", None)) is not None:
        with contextlib.suppress(OSError):
            cast(Any, memory).madvise(advice)


_FS_IOC_GETFLAGS: Final = 0x80086601
_FS_IOC_SETFLAGS: Final = 0x40086602
_FS_NOCOW_FL: Final = 0x00800000
_BTRFS_IOC_START_SYNC: Final = 0x80089418
_BTRFS_IOC_FS_INFO: Final = 0x8400941F
_FILE_FLAGS_STRUCT: Final = struct.Struct("=I4x")


def forbid_copy_on_write(descriptor: int) -> None:
    """Do what `chattr +C` does on Linux. Raises OSError if the file system cannot."""
    if PLATFORM == "linux":  # elsewhere, the same number may be another request
        packed_flags = _fcntl.ioctl(descriptor, _FS_IOC_GETFLAGS, bytes(_FILE_FLAGS_STRUCT.size))
        (flags,) = _FILE_FLAGS_STRUCT.unpack(packed_flags)
        _fcntl.ioctl(descriptor, _FS_IOC_SETFLAGS, _FILE_FLAGS_STRUCT.pack(flags | _FS_NOCOW_FL))


def start_btrfs_commit(descriptor: int) -> None:
    """Begin a commit of the file's btrfs. Raises OSError on another file system of Linux."""
    if PLATFORM == "linux":
        _fcntl.ioctl(descriptor, _BTRFS_IOC_START_SYNC, bytes(8))


def unflushed_btrfs_bytes(descriptor: int) -> int:
    """Return how many written bytes the file's btrfs has not stored on the disk yet.

    Raises OSError on another file system of Linux.
    """
    if PLATFORM != "linux":
        return 0
    digits = _fcntl.ioctl(descriptor, _BTRFS_IOC_FS_INFO, bytes(1024))[16:32].hex()
    name = "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))
    folder = Path("/sys/fs/btrfs", name, "allocation/data")
    # The kernel moves bytes from `bytes_may_use` to `bytes_reserved`. Reading `bytes_reserved`
    # first ensures that no byte is counted twice.
    return sum(int((folder / file).read_text()) for file in ("bytes_reserved", "bytes_may_use"))


def readable_terminal_path(descriptor: int) -> str | None:
    """Return the path from which to read the terminal of `descriptor`. Raises OSError.

    Returns None for a job in the background, which would be stopped when it reads.
    """
    if not IS_POSIX:
        return "CONIN$"
    with contextlib.suppress(OSError):  # the terminal does not control this process
        if _os.tcgetpgrp(descriptor) != _os.getpgrp():
            return None
    return cast(str, _os.ttyname(descriptor))


def memory_bytes() -> int:
    """Return the size of the machine's memory, regardless of a container's limit; 0 if it is
    unknown.
    """
    sysconf = getattr(os, "sysconf", lambda _: 0)
    try:
        return max(0, int(sysconf("SC_PHYS_PAGES"))) * mmap.PAGESIZE
    except OSError, ValueError:
        return 0


def write_back(descriptor: int, position: int, size: int) -> OSError | None:
    """Start writing these bytes of a file to the disk, and wait for them. This is not an fsync.

    Returns the disk's write error, or None. The caller must report that error at its next sync: on
    old kernels and some file systems, the wait clears the error, so fsync would succeed. Other
    errors are raised.

    Only Linux has the call. The kernel of macOS writes early by itself.
    """
    if (sync_file_range := _load_sync_file_range()) is None:
        return None
    if sync_file_range(descriptor, position, size, _SYNC_FILE_RANGE_WRITE):
        return None  # Starting the write clears no error, and a sandbox may forbid the call.
    # Linux reports a write error once to each open file description. Wait on a second one, so that
    # an fsync on `descriptor` still reports the error.
    with open(f"/proc/self/fd/{descriptor}", "rb", buffering=0) as other:
        if not sync_file_range(other.fileno(), position, size, _SYNC_FILE_RANGE_WAIT_AFTER):
            return None
        code = _optional_module("ctypes").get_errno()
    return OSError(code, os.strerror(code)) if code in (errno.EIO, errno.ENOSPC) else None


@functools.cache
def _load_sync_file_range() -> Any:
    ctypes = _optional_module("ctypes")
    function = (
        getattr(ctypes.CDLL(None, use_errno=True), "sync_file_range", None) if ctypes else None
    )
    if function is not None:
        function.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
    return function


def open_file(path: str, flags: int, permissions: int) -> int:
    """Return a descriptor whose reads leave the file's access time alone, if the system allows it.

    A new access time is a write, for which a read would wait while the disk is busy.
    """
    if flag := getattr(os, "O_NOATIME", 0):
        with contextlib.suppress(PermissionError):  # only the file's owner may use the flag
            return os.open(path, flags | flag, permissions)
    return os.open(path, flags, permissions)


def lock_file(descriptor: int, *, shared: bool = False, wait: bool = False) -> None:
    """Take an flock, which ends when the file is closed.

    Without `wait`, this raises BlockingIOError if a conflicting lock is held.
    """
    kind = _fcntl.LOCK_SH if shared else _fcntl.LOCK_EX
    _fcntl.flock(descriptor, kind if wait else kind | _fcntl.LOCK_NB)


def is_locked(lock_file: Path) -> bool:
    """Return whether any process holds the flock, wherever it runs.

    This takes the lock for a moment, and a node that starts in that moment fails. So call it only
    while no node is about to start.
    """
    try:
        with lock_file.open("rb") as file:
            _fcntl.flock(file.fileno(), _fcntl.LOCK_SH | _fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except OSError:
        return False
    return False


def lock_byte(descriptor: int, position: int, *, release: bool = False) -> None:
    """Lock one byte of a file for this process. Raises OSError if another process holds it."""
    kind = _fcntl.LOCK_UN if release else _fcntl.LOCK_EX | _fcntl.LOCK_NB
    _fcntl.lockf(descriptor, kind, 1, position)


def lock_holders(path: Path) -> list[int] | None:
    """Return the ids of the visible processes that hold an flock on a file, or None if unknown.

    macOS has no list of locks. There, the result is the processes that have the file open.
    """
    try:
        status = path.stat()
    except FileNotFoundError:
        return []
    try:
        lines = LOCKS_FILE.read_text(encoding="ascii").splitlines()
    except OSError:
        output = _command_output("lsof", "-t", "--", str(path))
        return None if output is None else [int(word) for word in output.split()]
    device = f"{_os.major(status.st_dev):02x}:{_os.minor(status.st_dev):02x}"
    holders = []
    for line in lines:
        # "1: FLOCK  ADVISORY  WRITE 1234 08:01:5678 0 EOF"; "->" marks a process that waits.
        fields = line.split()
        if len(fields) < 6 or fields[1] != "FLOCK":
            continue
        pid, (lock_device, _, inode) = int(fields[4]), fields[5].rpartition(":")
        if int(inode) == status.st_ino and (lock_device == device or _has_file_open(pid, status)):
            holders.append(pid)
    return holders


def _has_file_open(pid: int, status: os.stat_result) -> bool:
    """Return whether the process has this file open.

    This check is for btrfs, where the list of locks shows another device.
    """
    try:
        return any(
            os.path.samestat(entry.stat(), status) for entry in os.scandir(f"/proc/{pid}/fd")
        )
    except OSError:  # it ended, or belongs to another user
        return False


def enable_buffer_autotuning(connected: socket.socket) -> bool:
    """Undo the fixed sizes of SO_SNDBUF and SO_RCVBUF.

    Returns False without Linux 5.14 or later.
    """
    if hasattr(socket, "SO_MARK"):  # the option's number is valid only on Linux
        with contextlib.suppress(OSError):
            connected.setsockopt(socket.SOL_SOCKET, _SO_BUF_LOCK, 0)
            return True
    return False


@contextlib.contextmanager
def private_temporary_file(data: bytes) -> Iterator[str]:
    """Yield the path of a temporary file that only this user can read. On Linux it is in memory."""
    if hasattr(os, "memfd_create") and _has_procfs():
        with open(_os.memfd_create("secret"), "wb") as file:
            file.write(data)
            file.flush()
            yield f"/proc/self/fd/{file.fileno()}"
        return
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "secret")
        path.write_bytes(data)
        yield str(path)


def boot_id() -> str | None:
    """Return an id that changes when the machine starts, or None if the system has none."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
    except OSError:
        return None


def is_on_read_only_mount(path: str) -> bool:
    if sys.platform == "win32":
        return False
    try:
        return bool(os.statvfs(path).f_flag & os.ST_RDONLY)
    except OSError:
        return False


def mount_identity(path: str) -> str | None:
    """Return the device, the file system type and a number that identifies the mount, or None.

    After an unmount, both device and mount id are reused. ext4, xfs, btrfs and f2fs have a folder
    in sysfs for each mounted device. Each mount creates a new folder, and its inode number is not
    reused soon. Like the page cache, the number also stays the same across containers.
    """
    device = os.stat(path).st_dev
    name = f"{_os.major(device)}:{_os.minor(device)}"
    mount = _mount_of(path, name)
    if mount is None:
        return None
    mount_id, kind = mount
    try:
        disk = os.path.basename(os.path.realpath(f"/sys/dev/block/{name}"))
        return f"{name}:{kind}:{os.stat(f'/sys/fs/{kind}/{disk}').st_ino}"
    except OSError:
        return f"{name}:{kind}:mount-{mount_id}"


def mount_of(path: str) -> tuple[str, str] | None:
    """Return the id and the file system type of the mount with `path`, or None if unknown."""
    device = os.stat(path).st_dev
    return _mount_of(path, f"{_os.major(device)}:{_os.minor(device)}")


def mount_root(path: str) -> str | None:
    """Return which folder of its file system the mount with `path` shows, or None if unknown.

    It is "/" unless the mount is a bind mount of a subfolder, or a subvolume.
    """
    device = os.stat(path).st_dev
    fields = _mountinfo_fields(path, f"{_os.major(device)}:{_os.minor(device)}")
    return None if fields is None else fields[3]


def _mount_of(path: str, device: str) -> tuple[str, str] | None:
    """Return (mount id, file system type) of the deepest mount that contains `path`."""
    fields = _mountinfo_fields(path, device)
    return None if fields is None else (fields[0], fields[fields.index("-") + 1])


def _mountinfo_fields(path: str, device: str) -> list[str] | None:
    """Return the fields that describe the deepest mount that contains `path`.

    The source is mountinfo, with lines such as:
    "36 35 98:0 /root /mount/point options [optional fields] - type source options".
    """
    try:
        with open("/proc/self/mountinfo", encoding="utf-8", errors="surrogateescape") as file:
            lines = file.read().splitlines()
    except OSError:
        return None
    real = os.path.realpath(path)
    deepest: tuple[int, list[str]] | None = None
    for line in lines:
        fields = line.split(" ")
        mount_point = fields[4].encode("latin-1", "replace").decode("unicode_escape", "replace")
        if real != mount_point and not real.startswith(mount_point.rstrip("/") + "/"):
            continue
        kind = fields[fields.index("-") + 1]
        if fields[2] != device and kind != "btrfs":  # btrfs gives each subvolume its own number
            continue
        if deepest is None or len(mount_point) >= deepest[0]:
            deepest = (len(mount_point), fields)
    return None if deepest is None else deepest[1]


# Processes

PROCESS_FOLDER: Final = "/proc"
"""The folder of processes, for libraries that read it. It may not exist."""


def raise_descriptor_limit() -> None:
    """Allow this process as many descriptors as the system grants.

    macOS starts a process with 256, and reports an infinite hard limit that it does not grant.
    """
    resource = _optional_module("resource")
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return
    highest_limit = _DESCRIPTOR_LIMITS_TO_TRY[0] if hard == resource.RLIM_INFINITY else hard
    for limit in (highest_limit, *_DESCRIPTOR_LIMITS_TO_TRY):
        if soft < limit <= highest_limit:
            with contextlib.suppress(OSError, ValueError):
                resource.setrlimit(resource.RLIMIT_NOFILE, (limit, hard))
                return


def process_started(pid: int) -> str | None:
    """Return an opaque text for a process's start time, or None if it has ended or is a zombie."""
    try:
        stat = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace")
    except OSError:
        if _has_procfs():
            return None
        ps_output = _command_output("ps", "-o", "state=,lstart=", "-p", str(pid)) or ""
        state, _, started = ps_output.partition(" ")
        return None if not state or state.startswith("Z") else started.strip()
    # The command's name is in parentheses and may contain any character, spaces included.
    fields = stat.rpartition(")")[2].split()
    state, threads, started = fields[0], int(fields[17]), fields[19]
    # The state describes only the main thread. While another thread still exists, for example
    # waiting for a disk, the process keeps its files open and has not ended.
    return None if state in ("Z", "X") and threads <= 1 else f"{boot_id() or ''}:{started}"


def _has_procfs() -> bool:
    """Return whether /proc is mounted and readable."""
    try:
        return bool(Path("/proc/self/stat").read_bytes())
    except OSError:
        return False


def end_with_parent(parent: int) -> None:
    """End this process, without any clean-up, as soon as its parent `parent` has ended."""

    def watch() -> None:
        while os.getppid() == parent:
            time.sleep(_PARENT_POLL_SECONDS)
        os._exit(1)

    prctl = getattr(ctypes.CDLL(None), "prctl", None)
    if prctl is None or prctl(_PR_SET_PDEATHSIG, _signal.SIGKILL) != 0:
        threading.Thread(target=watch, name="parent", daemon=True).start()
    if os.getppid() != parent:  # the parent had already ended
        sys.exit(1)


def after_fork_in_child(function: Callable[[], None]) -> None:
    """Call `function` in each forked child. Windows does not fork."""
    if hasattr(os, "register_at_fork"):
        _os.register_at_fork(after_in_child=function)


def inherited_by_fork() -> object | None:
    """Return what a child of this thread would inherit: namespaces, user, limits, cgroup and
    priority.

    Returns None if nodes must not be forked. The system libraries of macOS do not work in a forked
    process.
    """
    if not IS_POSIX or sys.platform != "linux":
        return None
    thread_folder = Path("/proc/thread-self")
    names = (b"Uid", b"Gid", b"Groups", b"Cap", b"Cpus")
    try:
        return (
            [
                line
                for line in (thread_folder / "status").read_bytes().splitlines()
                if line.startswith(names)
            ],
            [link.readlink() for link in sorted((thread_folder / "ns").iterdir())],
            (thread_folder / "limits").read_bytes(),
            (thread_folder / "cgroup").read_bytes(),
            os.getpriority(os.PRIO_PROCESS, 0),
        )
    except OSError:  # a sandbox that hides parts of /proc
        return None


def packet_socket_pair() -> tuple[socket.socket, socket.socket]:
    """Return two connected sockets that keep message boundaries.

    Call this only if `inherited_by_fork` does not return None.
    """
    return socket.socketpair(type=socket.SOCK_SEQPACKET)


def thread_count() -> int:
    """Count this process's threads, including those of native libraries.

    Call this only if `inherited_by_fork` does not return None.
    """
    return len(os.listdir("/proc/self/task"))


def set_process_name(name: str) -> None:
    """Set the name that `ps` and `top` show, if the system allows that."""
    with contextlib.suppress(OSError):
        Path("/proc/self/comm").write_text(name, "ascii")


def _command_output(*command: str) -> str | None:
    """Return what a system program prints, independent of time zone and language, or None."""
    try:
        return subprocess.run(
            command,
            capture_output=True,
            text=True,
            check=False,
            timeout=_COMMAND_TIMEOUT_SECONDS,
            env={**os.environ, "LC_ALL": "C", "TZ": "UTC"},
        ).stdout.strip()
    except OSError, subprocess.TimeoutExpired:
        return None


def open_semaphore() -> FileIO | None:
    """Open an eventfd(2) in semaphore mode.

    Returns None if the system has no eventfd, like macOS, or no free descriptor.
    """
    try:
        return FileIO(_os.eventfd(0, _os.EFD_SEMAPHORE | _os.EFD_CLOEXEC), "r+")
    except AttributeError, OSError:
        return None


def move_to_this_core(thread: threading.Thread, core: int | None) -> int | None:
    """Bind `thread` to the CPU core on which the caller runs, and return that core.

    `core` is the core to which the thread is already bound. If the caller runs there, nothing
    changes.

    Returns None if the system cannot do that, like macOS.
    """
    if (get_core := load_sched_getcpu()) is None:
        return None
    current_core: int = get_core()
    if current_core != core:
        try:
            _os.sched_setaffinity(thread.native_id, (current_core,))
        except OSError, ValueError:
            return None
    return current_core


@functools.cache
def load_sched_getcpu() -> Any:
    """Return a function that returns the core of its caller, or None if the system has none."""
    ctypes = _optional_module("ctypes") if hasattr(os, "sched_setaffinity") else None
    return getattr(ctypes.PyDLL(None), "sched_getcpu", None) if ctypes else None
