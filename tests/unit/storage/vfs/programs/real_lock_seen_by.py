import sys

from storage.vfs import OsVfs

try:
    lock = OsVfs().lock(sys.argv[1])
except BlockingIOError:
    print("held")
else:
    print("free")
