import contextlib
import contextvars
import os
import time

from ottla.app import App


@contextlib.asynccontextmanager
async def lifespan(app):
    token = contextvars.ContextVar("pool").set(1)
    yield
    token.var.reset(token)  # fails in another task


app = App("work", lifespan=lifespan)
print("version 1 has pid", os.getpid(), "and is loaded", flush=True)


@app.listener("jobs")
def work(job: str) -> None:
    print("began", job, flush=True)
    while not os.path.exists(job):
        time.sleep(0.01)
