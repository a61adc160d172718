import subprocess
import sys

import pytest

SERVICE = (
    "import os, kafka; list(kafka.KafkaConsumer('orders', bootstrap_servers=os.environ['BROKERS']))"
)


@pytest.fixture(scope="session", autouse=True)
def service(ottla_cluster):
    with subprocess.Popen([sys.executable, "-c", SERVICE]) as process:
        try:
            ottla_cluster.wait_for_consumer("orders", timeout=60)
            yield
        finally:
            process.kill()


@pytest.mark.parametrize("number", range(5))
def test_on_a_clean_cluster(ottla_clean_cluster, number):
    ottla_clean_cluster.send("orders", "one", partition=2)


def test_afterwards(ottla_cluster):
    ottla_cluster.send("orders", "one", partition=2)
