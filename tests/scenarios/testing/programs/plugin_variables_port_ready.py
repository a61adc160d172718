import os

from ottla.schemas.client import RegistryClient

registry = RegistryClient(os.environ["REGISTRY"])
registry.call("POST", "subjects", "names", "versions", body={"schema": '"string"'})


def test_breaks_it(ottla_clean_cluster):
    assert ottla_clean_cluster.bootstrap.endswith(":" + os.environ["PORT"])
    ottla_clean_cluster.kill(1)


def test_finds_it_healthy(ottla_cluster):
    assert ottla_cluster.running == [1]
    assert registry.version("names").id == 1
