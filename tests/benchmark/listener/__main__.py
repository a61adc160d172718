"""The command of `make bench WHAT=listener`. docs/reference/measurements.md has the method."""

import time
from importlib.metadata import version

from ottla.client.admin import Admin
from tests.benchmark.listener.programs import PROGRAMS
from tests.benchmark.listener.sampling import fill, measure
from tests.benchmark.listener.work import Job
from tests.benchmark.measure import SyncedCluster
from tests.benchmark.recorded import Figures, Parser

_PACKAGES = ("confluent-kafka", "faststream")
_SETTINGS = {"group.initial.rebalance.delay.ms": 0, "offsets.topic.num.partitions": 1}


def main() -> None:
    parser = Parser("listener", __doc__)
    options, figures = parser.parse_args(), Figures()
    software = [f"{name} {version(name)}" for name in _PACKAGES]
    with SyncedCluster(1, settings=_SETTINGS) as cluster, Admin(cluster.bootstrap) as admin:
        fill(admin, cluster.bootstrap)
        for task, sends in (("consume", False), ("consume and send", True)):
            for number in range(options.rounds):
                for program in reversed(PROGRAMS) if number % 2 else PROGRAMS:
                    name = f"run-{time.monotonic_ns()}"
                    job = Job(cluster.bootstrap, name, program.library, name if sends else None)
                    rate = measure(admin, program, job)
                    figures.note(f"{program.name}, {program.library}", rate, "records/s", task)
    parser.report(options, "listener", figures, *software)


if __name__ == "__main__":
    main()
