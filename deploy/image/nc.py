#!/opt/ottla/bin/python -IS
"""netcat as a TCP client. Health checks run it each second, so it imports nothing of Ottla."""

import getopt
import os
import select
import socket
import sys

USAGE = "usage: nc [-vz] [-w SECONDS] HOST PORT; this image's nc is only a TCP client"
SECONDS_MAX = 60.0
"""The default time limit for connecting, and for silence afterwards."""


def main(arguments: list[str]) -> None:
    try:
        pairs, (host, port) = getopt.gnu_getopt(arguments, "46Nnvzq:w:")
        options = dict(pairs)
        address, seconds = (host, int(port)), float(options.get("-w", SECONDS_MAX)) or SECONDS_MAX
    except getopt.GetoptError, ValueError:
        sys.exit(USAGE)
    try:
        with socket.create_connection(address, seconds) as connection:
            if "-v" in options:
                sys.stderr.write(f"Connection to {host} {port} port [tcp/*] succeeded!\n")
            if "-z" not in options:
                relay(connection, seconds)
    except (OSError, OverflowError, ValueError) as error:
        sys.exit(f"nc: {host}:{port}: {error}")


def relay(connection: socket.socket, seconds: float) -> None:
    """Copy in both directions, until the server closes the connection or both sides are silent."""
    sources = [connection.fileno(), sys.stdin.fileno()]
    while ready := select.select(sources, [], [], seconds)[0]:
        if connection.fileno() in ready:
            if not (data := connection.recv(65536)):
                return
            sys.stdout.buffer.write(data)
            sys.stdout.flush()
        elif data := os.read(sys.stdin.fileno(), 65536):
            connection.sendall(data)
        else:
            connection.shutdown(socket.SHUT_WR)
            sources.pop()


if __name__ == "__main__":
    main(sys.argv[1:])
