import socket

import pytest


def test_writes(ottla_cluster):
    ottla_cluster.send("orders", "earlier")


def test_is_still_guarded():
    with pytest.raises(RuntimeError):
        socket.socket()


def test_fails():
    assert 1 + 1 == 3


def test_begins_empty(ottla_cluster):
    assert ottla_cluster.send("orders", "present").offset == 0


def test_is_reset(ottla_clean_cluster):
    assert ottla_clean_cluster.records("orders") == []
