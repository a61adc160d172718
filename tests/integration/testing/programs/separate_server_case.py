import importlib.util


def test_a_record_arrives(ottla_cluster):
    assert importlib.util.find_spec("ottla_server") is None
    ottla_cluster.restart(1)  # without the launcher
    ottla_cluster.send("orders", {"id": 1})
    assert ottla_cluster.wait_for_record("orders").value == {"id": 1}
