"""A process with a queue listener, for tests that kill it. Arguments: bootstrap and topic."""

from __future__ import annotations

import asyncio
import os
import signal
import sys

from ottla.app import App


async def main(bootstrap: str, topic: str) -> None:
    app = App(topic, bootstrap=bootstrap)

    @app.listener(topic, to=f"{topic}.out", queue=True)
    async def work(job: str) -> str:
        if job == "fatal":
            os.kill(os.getpid(), signal.SIGKILL)
        return job

    async with app:
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
