import signal
import sys

from ottla.tools.local.temporary import TemporaryFolder

abandoned, kept = TemporaryFolder("a-", sys.argv[1]), TemporaryFolder("a-", sys.argv[1])
kept.keep()
print(abandoned.path.name, kept.path.name, flush=True)
signal.raise_signal(signal.SIGTERM)
