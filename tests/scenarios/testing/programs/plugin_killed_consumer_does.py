import subprocess
import sys

import pytest

SERVICE = (
    "import os, confluent_kafka as k;"
    "c = k.Consumer({'bootstrap.servers': os.environ['BROKERS'], 'group.id': 'billing',"
    "'session.timeout.ms': 200_000}); c.subscribe(['orders']);"
    "print(c.poll(60).value().decode(), flush=True); c.poll(60)"
)


@pytest.mark.parametrize("order", ["first", "second"])
def test_it(ottla_cluster, order):
    with subprocess.Popen([sys.executable, "-c", SERVICE], stdout=subprocess.PIPE) as child:
        ottla_cluster.wait_for_assignment("billing")
        ottla_cluster.send("orders", order)
        assert child.stdout.readline().strip() == order.encode()
        child.kill()
