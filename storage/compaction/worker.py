"""The process that compacts. It reads jobs and writes their results, each as a line of JSON.

The process has a low priority. It ends with the broker that started it, since it must not write to
the log's files after another broker has opened the log.
"""

from __future__ import annotations

import os
import sys

from ottla.core.errors import DecodeError
from ottla.core.system.operating_system import end_with_parent
from storage.compaction.cleaner import clean
from storage.compaction.job import CompactionJob, encode_outcome
from storage.process.buffers import let_malloc_keep_freed_memory
from storage.vfs import OsVfs

_NICENESS = 10


def main() -> int:
    """Return the exit code: 0 if done or damage was reported, 1 after a disk error or a bad job."""
    end_with_parent(int(sys.argv[1]))
    os.nice(_NICENESS)
    let_malloc_keep_freed_memory()  # codecs allocate up to 8 MiB anew for each batch
    try:
        while line := sys.stdin.readline():
            for outcome in clean(OsVfs(), CompactionJob.decode(line)):
                sys.stdout.write(encode_outcome(outcome) + "\n")
                sys.stdout.flush()
    except (OSError, DecodeError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
