"""Starts the compaction process (worker.py), sends it jobs and receives their results."""

from __future__ import annotations

import asyncio
import contextlib
import os
from asyncio.subprocess import PIPE, Process
from collections.abc import AsyncGenerator
from typing import Final

from ottla.core.errors import DecodeError
from ottla.core.system.child_process import python_command
from storage.compaction.job import CleanedSegment, CompactionJob, Outcome, decode_outcome

_WORKER_START_CODE: Final = (
    "import runpy; runpy.run_module('storage.compaction.worker', run_name='__main__')"
)
_LINE_BYTES_MAX: Final = 1 << 16
_STDERR_BYTES_MAX: Final = 1 << 16


class WorkerProcess:
    """Runs one job at a time in a child process.

    Within `async with`, the process is kept for the next job, because starting it takes longer than
    a pass over a small log. The process is killed if a job fails or is abandoned.
    """

    def __init__(self) -> None:
        self._idle_process: Process | None = None
        self._keeps_process = False

    async def __aenter__(self) -> None:
        self._keeps_process = True

    async def __aexit__(self, *_: object) -> None:
        self._keeps_process = False
        process, self._idle_process = self._idle_process, None
        if process is not None:
            await _kill(process)

    async def run(self, job: CompactionJob) -> AsyncGenerator[Outcome]:
        """Yield the outcomes of `job`. Raises OSError if it fails."""
        encoded = await asyncio.to_thread(job.encode)
        process, self._idle_process = self._idle_process, None
        if process is None or process.returncode is not None:
            command = python_command(_WORKER_START_CODE, str(os.getpid()))
            process = await asyncio.create_subprocess_exec(
                *command,
                stdin=PIPE,
                stdout=PIPE,
                stderr=PIPE,
                limit=_LINE_BYTES_MAX,
            )
        is_done = False
        try:
            await _send(process, encoded)
            while not is_done:
                outcome = await _receive(process)
                is_done = not isinstance(outcome, CleanedSegment)
                yield outcome
        finally:
            if is_done and self._keeps_process:
                self._idle_process = process
            else:
                await _kill(process)


async def _send(process: Process, job: str) -> None:
    assert process.stdin is not None
    # The process may have ended already (uvloop raises RuntimeError). `_receive` reports that.
    with contextlib.suppress(RuntimeError, ConnectionError):
        process.stdin.write(job.encode("ascii") + b"\n")
        await process.stdin.drain()


async def _receive(process: Process) -> Outcome:
    assert process.stdout is not None
    assert process.stderr is not None
    if line := await process.stdout.readline():
        try:
            return decode_outcome(line)
        except DecodeError as error:
            raise OSError(str(error)) from error
    error_output = (await process.stderr.read(_STDERR_BYTES_MAX)).decode("utf-8", "replace").strip()
    await process.wait()
    raise OSError(
        error_output.splitlines()[-1] if error_output else f"exit code {process.returncode}"
    )


async def _kill(process: Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        process.kill()
    await process.wait()
