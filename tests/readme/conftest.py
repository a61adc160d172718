from tests.support.machine.docker_engine import engine

__all__ = ["engine"]
