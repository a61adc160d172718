import signal
import sys

import uvloop

import broker.main


class Finalized:
    def __del__(self):
        signal.raise_signal(signal.SIGTERM)


def run(main):
    Finalized()
    raise RuntimeError("the signal is lost")


uvloop.run = run
broker.main.main(sys.argv[1:])
