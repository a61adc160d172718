import asyncio
import sys

import uvloop

from broker.control.locator import make_channel_opener
from controller.generated import control_pb2, control_pb2_grpc


async def main():
    over = asyncio.Event()

    async def talk(port):
        stub = control_pb2_grpc.ControlStub(make_channel_opener(None)(f"127.0.0.1:{port}"))
        while not over.is_set():
            try:
                await stub.Locate(control_pb2.LocateRequest(), timeout=1)
            except Exception:
                await asyncio.sleep(0.001)

    talks = [asyncio.create_task(talk(port)) for port in map(int, sys.argv[1:])]
    codes = set()
    for _ in range(40):
        child = await asyncio.create_subprocess_exec("/bin/true")
        codes.add(await child.wait())
    over.set()
    await asyncio.gather(*talks)
    print(codes)


uvloop.run(main())
