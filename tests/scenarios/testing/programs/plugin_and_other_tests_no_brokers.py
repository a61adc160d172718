import os
import socket

import pytest

assert os.environ["OTTLA_BOOTSTRAP"] == os.environ["BROKERS"]
host, port = os.environ["BROKERS"].split(":")
assert host == "127.0.0.1"
with pytest.raises(ConnectionRefusedError):
    socket.create_connection((host, port))
