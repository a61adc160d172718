"""Imitates macOS and Windows on Linux, by removing from Python what those systems lack.

`imitating` creates a virtual environment in which every process does that first, the nodes too.
The kernel is still Linux. So this finds a missing name, but no call that behaves differently.
The lists follow typeshed's stubs of the standard library.

    python -m tests.support.machine.other_systems macos -m pytest tests/chaos/test_fail_over.py
"""

from __future__ import annotations

import errno
import os
import re
import sys
from importlib import import_module

# Regular expressions for whole names, by module.
ONLY_LINUX = {
    "select": r"epoll|EPOLL\w+|POLLRDHUP",  # first, since `socket` imports `selectors`
    "os": r"(EFD|GRND|MFD|POSIX_FADV|RWF|SPLICE_F|XATTR|CLONE|TFD)_\w+"
    r"|O_(DIRECT|LARGEFILE|NOATIME|PATH|RSYNC|TMPFILE)|P_PIDFD|SCHED_(BATCH|IDLE)"
    r"|copy_file_range|eventfd\w*|fdatasync|getrandom|[gs]etres[ug]id|(get|set|list|remove)xattr"
    r"|memfd_create|pidfd_open|pipe2|posix_fadvise|posix_fallocate|setns|splice|timerfd_\w+"
    r"|sched_[gs]et(affinity|param|scheduler)|unshare|waitid",
    "socket": r"MSG_(CMSG_CLOEXEC|CONFIRM|ERRQUEUE|FASTOPEN|MORE)|SOCK_(CLOEXEC|NONBLOCK)"
    r"|SO_(BINDTODEVICE|DOMAIN|INCOMING_CPU|MARK|PASSCRED|PEERCRED|PRIORITY|PROTOCOL)"
    r"|TCP_(CONGESTION|CORK|DEFER_ACCEPT|INFO|KEEPIDLE|LINGER2|QUICKACK|SYNCNT|USER_TIMEOUT)"
    r"|AF_(NETLINK|PACKET|VSOCK)|IP_(BIND_ADDRESS_NO_PORT|TRANSPARENT)|SCM_CREDENTIALS",
    "signal": r"SIG(CLD|POLL|PWR|RTMAX|RTMIN|STKFLT)|pidfd_send_signal|sigtimedwait|sigwaitinfo",
    "errno": r"E(BADE|BADFD|COMM|MEDIUMTYPE|NOKEY|NOMEDIUM|NONET|REMOTEIO|RESTART|UCLEAN)",
    "time": r"CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid",
    "resource": r"RLIMIT_(MSGQUEUE|NICE|RTPRIO|RTTIME|SIGPENDING)|RUSAGE_THREAD|prlimit",
    "fcntl": r"F_([GS]ETPIPE_SZ|ADD_SEALS|NOTIFY|OFD_\w+)",
    "mmap": r"MADV_(DONTDUMP|DONTFORK|HUGEPAGE|REMOVE)|MAP_POPULATE",
}
ONLY_POSIX = {
    "os": r"O_(CLOEXEC|DIRECTORY|NOFOLLOW|NONBLOCK|SYNC)|f?chown|fchmod|fork\w*|f?statvfs"
    r"|[gs]ete?[ug]id|[gs]etpgid|[gs]etpriority|getloadavg|killpg|lockf|major|minor|mkfifo|nice"
    r"|openpty|preadv?|pwritev?|register_at_fork|sendfile|setsid|sysconf|uname",
    "socket": r"AF_UNIX|MSG_DONTWAIT|SO_REUSEPORT|recv_fds|send_fds",
    "signal": r"SIG(ALRM|CHLD|CONT|HUP|KILL|PIPE|QUIT|STOP|TSTP|USR1|USR2|WINCH)"
    r"|alarm|pause|pthread_kill|pthread_sigmask|setitimer|siginterrupt",
    "select": r"poll",
    "time": r"clock_gettime\w*|tzset",
}
POSIX_MODULES = ("fcntl", "grp", "pty", "pwd", "resource", "termios", "tty", "uvloop")
MACOS_DESCRIPTORS, MACOS_DESCRIPTORS_MAX = 256, 10_240


def imitating(system: str, folder: os.PathLike[str] | str) -> str:
    """Create the environment for "macos" or "windows". Return its folder of commands."""
    import shutil
    import site
    import venv
    from pathlib import Path

    venv.create(folder, symlinks=True)
    (packages,) = Path(folder).glob("lib/*/site-packages")
    shutil.copy(__file__, packages / "other_systems.py")
    lines = [f"import other_systems; other_systems.become_{system}()"]
    lines += [f"import site; site.addsitedir({one!r})" for one in site.getsitepackages()]
    (packages / "other_systems.pth").write_text("\n".join(lines))
    commands = Path(folder) / "bin"
    for name in ("ottla", "ottla-server"):
        script = Path(sys.executable).with_name(name).read_text()
        (commands / name).write_text(f"#!{commands / 'python'}\n{script}")
        (commands / name).chmod(0o755)
    return str(commands)


def become_macos() -> None:
    import ctypes
    import resource

    if not hasattr(os, "posix_fadvise"):  # Python reads the .pth file twice
        return
    _remove(ONLY_LINUX)
    sys.addaudithook(_hide_kernel_folders)
    find = ctypes.CDLL.__getattr__
    absent = dict.fromkeys(("prctl", "preadv64v2", "sync_file_range", "syncfs"), "absent")
    ctypes.CDLL.__getattr__ = lambda library, name: find(library, absent.get(name, name))
    get_limit, set_limit, files = resource.getrlimit, resource.setrlimit, resource.RLIMIT_NOFILE
    hard = get_limit(files)[1]
    set_limit(files, (MACOS_DESCRIPTORS, hard))

    def getrlimit(kind):
        limits = get_limit(kind)
        return (limits[0], resource.RLIM_INFINITY) if kind == files else limits

    def setrlimit(kind, limits):
        if kind == files and not 0 <= limits[0] <= MACOS_DESCRIPTORS_MAX:
            raise ValueError("current limit exceeds maximum limit")
        set_limit(kind, (limits[0], hard) if kind == files else limits)

    resource.getrlimit, resource.setrlimit = getrlimit, setrlimit


def become_windows() -> None:
    if not hasattr(os, "fork"):
        return
    _remove(ONLY_LINUX)
    import select
    import socket
    import stat

    # The POSIX parts of these modules stand in for their Windows parts, and need the names.
    loop = import_module("asyncio").SelectorEventLoop
    import_module("subprocess")
    socket.socketpair.__defaults__ = (socket.AF_UNIX, *socket.socketpair.__defaults__[1:])
    _remove(ONLY_POSIX)
    sys.modules.update(dict.fromkeys(POSIX_MODULES))
    sys.addaudithook(_hide_kernel_folders)
    wait = select.select

    def select_sockets(readable, *others):
        for one in readable:
            if not stat.S_ISSOCK(os.fstat(one if isinstance(one, int) else one.fileno()).st_mode):
                raise OSError(errno.ENOTSOCK, "not a socket")
        return wait(readable, *others)

    def add_signal_handler(*_):
        raise NotImplementedError

    select.select, loop.add_signal_handler = select_sockets, add_signal_handler


def _remove(names: dict[str, str]) -> None:
    for module, pattern in names.items():
        members = vars(import_module(module))
        for name in [*filter(re.compile(pattern).fullmatch, members)]:
            del members[name]
            if name in members.get("__all__", ()):
                members["__all__"].remove(name)
    os.process_cpu_count = os.cpu_count  # as Python defines it without sched_getaffinity


def _hide_kernel_folders(event: str, arguments: tuple[object, ...]) -> None:
    if event in ("open", "os.listdir", "os.scandir"):
        path = str(arguments[0])
        if path.startswith(("/proc/", "/sys/")):
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path)


if __name__ == "__main__":
    import subprocess
    import tempfile

    with tempfile.TemporaryDirectory(prefix="ottla-system-") as temporary:
        python = os.path.join(imitating(sys.argv[1], temporary), "python")
        sys.exit(subprocess.run([python, *sys.argv[2:]], check=False).returncode)
