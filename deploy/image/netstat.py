#!/opt/ottla/bin/python -IS
"""Lists TCP sockets as netstat does, for health checks that search the list for a port."""

import contextlib
import getopt
import socket
import struct
import sys

USAGE = "usage: netstat [-alnt]; this image's netstat lists only TCP sockets, without programs"
STATES = {"01": "ESTABLISHED", "0A": "LISTEN"}


def main(arguments: list[str]) -> None:
    try:
        options = dict(getopt.getopt(arguments, "alnptu")[0])
    except getopt.GetoptError:
        sys.exit(USAGE)
    listed_states = {"LISTEN" if "-l" in options else "ESTABLISHED"}
    if "-a" in options:
        listed_states = set(STATES.values())
    print_row("Proto", "Recv-Q", "Send-Q", "Local Address", "Foreign Address", "State")
    for protocol in ("tcp", "tcp6"):
        with contextlib.suppress(FileNotFoundError), open(f"/proc/net/{protocol}", "rb") as table:
            for line in table.readlines()[1:]:
                _, local, remote, state, queues, *_ = line.decode().split()
                sent, received = (str(int(count, 16)) for count in queues.split(":"))
                if STATES.get(state) in listed_states:
                    print_row(
                        protocol,
                        received,
                        sent,
                        format_address(local),
                        format_address(remote),
                        STATES[state],
                    )


def print_row(*columns: str) -> None:
    sys.stdout.write("{:<5} {:>6} {:>6} {:<23} {:<23} {}\n".format(*columns))


def format_address(text: str) -> str:
    """Convert an address from /proc/net to host:port.

    The kernel prints a host as words of 32 bits in the machine's byte order (proc(5)).
    """
    host, port = text.split(":")
    words = [int(host[start : start + 8], 16) for start in range(0, len(host), 8)]
    family = socket.AF_INET if len(words) == 1 else socket.AF_INET6
    packed = struct.pack(f"={len(words)}I", *words)
    return f"{socket.inet_ntop(family, packed)}:{int(port, 16) or '*'}"


if __name__ == "__main__":
    main(sys.argv[1:])
