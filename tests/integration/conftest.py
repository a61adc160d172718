from ottla.tools.local.ports import claim_ports
from tests.upgrade.stored_data import sample_ports


def pytest_configure(config):
    """The samples of released data have fixed ports, which no other test may receive."""
    if not hasattr(config, "workerinput"):
        for port in sample_ports():
            claim_ports([port])
