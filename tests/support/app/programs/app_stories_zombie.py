import asyncio
import os
import signal
import sys

from ottla.app import App, Reject

name, bootstrap, exactly_once = sys.argv[1:]
app = App(name, bootstrap=bootstrap, config={"session.timeout.ms": 3000})


@app.listener(name, to=f"{name}.out", exactly_once=exactly_once == "True")
async def handle(n: int):
    if n == 0:
        print(flush=True)
        os.kill(os.getpid(), signal.SIGSTOP)
        raise Reject
    if n == 3:
        finished.set()
    return n


async def main():
    async with app:
        await asyncio.wait_for(finished.wait(), 90)


finished = asyncio.Event()
asyncio.run(main())
