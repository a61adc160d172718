import socket

import pytest


def forbid_sockets(patch):
    def refuse(*arguments, **options):
        raise RuntimeError("a unit test has opened a socket")

    patch.setattr(socket.socket, "connect", refuse)
    patch.setattr(socket, "socket", type("Blocked", (socket.socket,), {"__new__": refuse}))
    patch.setattr(socket, "getaddrinfo", refuse)
