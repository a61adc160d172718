import os
import socket

socket.create_connection(os.environ["BROKERS"].split(":")).close()


def test_it():
    pass
