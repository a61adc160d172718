import socket


def test_fails(ottla_cluster):
    ottla_cluster.send("orders", {"id": 6 * 7})
    with socket.create_connection(ottla_cluster.bootstrap.split(":")) as connection:
        connection.sendall(b"\0\0\0\x0c" + b"\x7f" * 12)
        connection.recv(1)
    assert False


def test_would_delete_the_record(ottla_cluster):
    pass
