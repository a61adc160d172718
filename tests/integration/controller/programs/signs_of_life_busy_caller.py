import asyncio
import ctypes
import sys

from controller.channels import open_channel


async def main():
    channel = open_channel(sys.argv[1], None)
    call = channel.stream_stream("/Test/Session")()
    await call.write(b"hello")
    print("busy", flush=True)
    while True:
        ctypes.PyDLL(None).sleep(60)  # holds the interpreter's lock


asyncio.run(main())
