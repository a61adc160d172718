from resource import RUSAGE_SELF, getrusage

from storage.process.buffers import let_malloc_keep_freed_memory, single_use_buffer

let_malloc_keep_freed_memory()
batch = b"x" * 1_000_000
before = getrusage(RUSAGE_SELF).ru_minflt
for _ in range(50):
    waiting = [single_use_buffer(len(batch)) for _ in range(5)]
    while waiting:
        waiting.pop()[:] = batch
print(getrusage(RUSAGE_SELF).ru_minflt - before)
