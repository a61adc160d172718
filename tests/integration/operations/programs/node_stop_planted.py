import sys

import broker.main
from broker.coordinators.groups.group_coordinator import GroupCoordinator


async def run(self):
    raise RuntimeError("a planted fault")


GroupCoordinator.run = run
broker.main.main(sys.argv[1:])
