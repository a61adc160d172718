"""The client of fork_server.py. It imports only built-in modules, to start in milliseconds.

The server responds with the id of the forked process and later with its exit code. It refuses by
closing the connection.
"""

import _signal
import _socket
import marshal
import os
import sys

FORWARDED = (_signal.SIGINT, _signal.SIGTERM, _signal.SIGHUP, _signal.SIGWINCH)

folder, name = os.path.split(sys.argv[1])
command = [os.path.join(os.path.dirname(sys.executable), name), *sys.argv[2:]]
server = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
forked = b""
# `ottla run` imports the user's code, which must not find the server's modules loaded.
is_command = name == "ottla" and "run" not in command
if is_command or {"--launcher", "--check", "--format"} & set(command):
    request = marshal.dumps((os.getpid(), command, dict(os.environ), os.getcwd()))
    streams = b"".join(number.to_bytes(4, sys.byteorder) for number in range(3))
    try:
        server.connect(f"{folder}/socket")
        server.sendmsg([request], [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, streams)])
        forked = server.recv(32)
    except OSError:
        pass
if not forked:
    os.execv(command[0], command)


def forward(number: int, _: object) -> None:
    global last_signal
    last_signal = number
    try:  # noqa: SIM105  # contextlib is not built in
        os.kill(int(forked), number)
    except ProcessLookupError:
        pass


last_signal = _signal.SIGKILL
for one in FORWARDED:
    _signal.signal(one, forward)
code = server.recv(32)
server.recv(1)  # until the process has closed its files
if code:
    os._exit(int(code))
for one in FORWARDED:
    _signal.signal(one, _signal.SIG_DFL)
os.kill(os.getpid(), last_signal)
os._exit(1)
