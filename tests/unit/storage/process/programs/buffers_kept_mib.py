import os
import threading

from broker.main import main
from storage.process.buffers import let_malloc_keep_freed_memory, return_freed_memory
from storage.process.memory_use import process_bytes

try:
    main(["--version"])
except SystemExit:
    pass
let_malloc_keep_freed_memory()
before = process_bytes(os.getpid())
all_have_one = threading.Barrier(8)


def use_a_buffer():
    buffer = b"x" * (6 << 20)
    all_have_one.wait()
    del buffer


threads = [threading.Thread(target=use_a_buffer) for _ in range(all_have_one.parties)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
return_freed_memory()
print((process_bytes(os.getpid()) - before) >> 20)
