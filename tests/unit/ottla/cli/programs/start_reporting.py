import dataclasses
import gc

import ottla.cli.main
import ottla.cli.start

usual = gc.get_threshold()


def run(arguments):
    print("exec" in vars(dataclasses), gc.get_threshold() != usual)
    return 7


ottla.cli.main.run = run
ottla.cli.start.main()
