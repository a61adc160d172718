"""Checks the content of records against their schemas, in a child process of the broker.

The libraries that decode hold the GIL, so a thread would stall the event loop. The process starts
with the first batch, and exits when its input closes. It works on one batch at a time. A *turn* is
one request and its response. A batch that needs longer than TURN_SECONDS is continued in a later
turn, so that it does not block other batches.

    request   a line of JSON (see `ValidationProcessClient._call_child_process`),
              then the records as the client sent them
    response  a line of JSON (see `_TimeSliceResult`)

If a batch exceeds its time limit, its records are not rejected as invalid. The producer receives a
retriable error. When it sends the same batch again, the check continues where it stopped.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import logging
import os
import signal
import sys
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import cache, partial
from typing import Any, Final, NamedTuple

from broker.schemas.validation_records import SchemaId, iter_schema_frames
from ottla.core.errors import DecodeError, ErrorCode, ProtocolError
from ottla.core.rate_limited_log import RateLimitedLogger
from ottla.core.system.child_process import ChildProcess, python_command
from ottla.record.compression import Compression, decompress
from ottla.schemas.formats import InvalidSchema, InvalidValue, Schema, Undecided, parse
from ottla.schemas.state import Content

logger = logging.getLogger(__name__)

BATCH_SECONDS_MAX: Final = 20
"""The time limit for one batch, which is less than clients wait for a response.

If a single turn lasts this long, SIGALRM kills the child process.
"""
TURN_SECONDS: Final = 2.0
"""After this time, the process finishes its record and lets other batches go first."""
_UNFINISHED_JOBS_MAX: Final = 1_000
REPORTED_RECORD_ERRORS_MAX: Final = 1_000
"""The most rejected records that the response lists for one batch."""
_REASON_CHARACTERS_MAX: Final = 300
_SCHEMA_CACHE_CHARACTERS_MAX: Final = 4_000_000
"""If the parsed schemas have more characters than this, the process forgets them all before the
next batch.
"""
_START_CODE: Final = f"from {__name__} import serve; serve()"

RejectedRecords = tuple[int, list[tuple[int, str]]]
"""The number of rejected records, and (index, reason) for the first REPORTED_RECORD_ERRORS_MAX of
them.
"""
_LazySchema = Callable[[], Schema | InvalidSchema]
_ResolvedSchema = tuple[str, str, tuple[tuple[str, str], ...]]
"""A schema's kind, its text and the texts of the schemas that it references.

This is a cache key. It contains the texts because a reference's subject and version can later point
to another schema.
"""


class BatchValidationJob(NamedTuple):
    """The keys or the values of one batch."""

    part: str
    """Either "key" or "value"."""
    records: bytes
    codec: Compression
    bytes_max: int
    """The limit for the decompressed size of `records`."""
    record_count: int
    schemas: Mapping[SchemaId, tuple[Content, Mapping[str, str]]]
    """The schemas that the batch names, each with the texts of its references."""


class _TimeSliceResult(NamedTuple):
    refused: int
    faults: list[tuple[int, str]]
    next_index: int | None = None
    """The first record that is not checked yet, or None if the batch is accepted or refused."""
    obstacle: str = ""
    """Why the record at `next_index` could not be checked. It is empty if the turn only ran out of
    time.
    """


class ValidationProcessClient:
    """Runs the validation process, and sends it the node's batches.

    One thread makes the blocking calls, and only that thread uses the attributes.
    """

    def __init__(self) -> None:
        self._thread = ThreadPoolExecutor(1, "schema-validation")
        self._process: ChildProcess | None = None
        self._schema_numbers: dict[_ResolvedSchema, int] = {}
        """The index of each schema in the child process's cache.

        Requests refer to schemas by it.
        """
        self._unfinished_jobs: dict[bytes, int] = {}
        """How many records of each unfinished job are known to be valid, by the job's digest."""
        self._cached_characters = 0
        self._failure_log = RateLimitedLogger(logger)

    async def check(self, job: BatchValidationJob) -> RejectedRecords:
        """Check the content of the job's records, and return the refused records.

        If the check does not finish, raises a ProtocolError that producers retry.
        """
        loop = asyncio.get_running_loop()
        deadline = loop.time() + BATCH_SECONDS_MAX
        while True:
            turn = await loop.run_in_executor(self._thread, self._check, job)
            if turn.next_index is None:
                return turn.refused, [(index, fault) for index, fault in turn.faults]
            if turn.obstacle or loop.time() >= deadline:
                cause = turn.obstacle or f"the check took over {BATCH_SECONDS_MAX} s"
                raise ProtocolError(
                    ErrorCode.NOT_ENOUGH_REPLICAS,
                    f"the broker has checked only {turn.next_index} of {job.record_count} "
                    f"{job.part}s against their schemas ({cause}); send the batch again",
                )

    def close(self) -> None:
        """Stop the child process once the turns that are already queued have run."""
        self._thread.submit(self._stop)

    def _check(self, job: BatchValidationJob) -> _TimeSliceResult:
        """Run one turn of the job, from the record at which its last turn stopped. Blocks."""
        first_index = self._unfinished_jobs.pop(_digest(job), 0) if self._unfinished_jobs else 0
        try:
            turn = self._call_child_process(job, first_index)
        except (OSError, ValueError) as error:
            status = self._stop()
            cause = f"its process failed: {error if status is None else f'exit code {status}'}"
            if status == -signal.SIGALRM:
                cause = f"the check took over {BATCH_SECONDS_MAX} s"
            turn = _TimeSliceResult(refused=0, faults=[], next_index=first_index, obstacle=cause)
        # The reason is logged, because some clients discard the one in the response.
        if turn.obstacle:
            self._failure_log.warning("the full check of a batch did not finish: %r", turn.obstacle)
        if turn.next_index:
            self._unfinished_jobs[_digest(job)] = turn.next_index
            if len(self._unfinished_jobs) > _UNFINISHED_JOBS_MAX:
                del self._unfinished_jobs[next(iter(self._unfinished_jobs))]
        return turn

    def _call_child_process(self, job: BatchValidationJob, first: int) -> _TimeSliceResult:
        """Send the job to the child process, which is started if necessary, and return its
        response. `first` is the index of the first record to check.
        """
        if self._process is None or self._process.poll() is not None:
            self._stop()
            self._process = ChildProcess(python_command(_START_CODE))
        if self._cached_characters > _SCHEMA_CACHE_CHARACTERS_MAX:
            self._schema_numbers, self._cached_characters = {}, 0
        cached_count = len(self._schema_numbers)
        new_schemas, cache_indexes = [], []
        for schema_id, (content, references) in job.schemas.items():
            resolved = (content.kind, content.text, tuple(references.items()))
            if resolved not in self._schema_numbers:
                self._schema_numbers[resolved] = len(self._schema_numbers)
                self._cached_characters += len(content.text) + sum(map(len, references.values()))
                new_schemas.append((content.kind, content.text, references))
            cache_indexes.append((schema_id, self._schema_numbers[resolved]))
        # The child keeps the first "kept" schemas of its cache, and appends the "new" ones.
        # "records" is the size in bytes of the records that follow the line.
        request = {
            **job._asdict(),
            "records": len(job.records),
            "schemas": cache_indexes,
            "first": first,
            "turn_seconds": TURN_SECONDS,
            "kept": cached_count,
            "new": new_schemas,
            "seconds": BATCH_SECONDS_MAX,
        }
        self._process.send(request, job.records)
        return _TimeSliceResult(*json.loads(self._process.stdout.readline()))

    def _stop(self) -> int | None:
        """Stop the process, and return its exit code. Returns None if there was no process."""
        process, self._process = self._process, None
        self._schema_numbers, self._cached_characters = {}, 0
        return None if process is None else process.stop()


def _digest(job: BatchValidationJob) -> bytes:
    digest = hashlib.sha256(ascii(job._replace(records=b"")).encode())
    digest.update(job.records)
    return digest.digest()


def serve() -> None:
    """Run the validation process: serve requests from the standard input until it closes."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the node handles Ctrl-C
    signal.signal(signal.SIGALRM, signal.SIG_DFL)  # kills the process even inside C code
    responses = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # a library's prints must not mix with the responses
    parsed: list[_LazySchema] = []
    while (line := sys.stdin.buffer.readline()).endswith(b"\n"):
        request = json.loads(line)
        packed = sys.stdin.buffer.read(request["records"])
        signal.alarm(request["seconds"])
        del parsed[request["kept"] :]
        parsed += [cache(partial(_parse_schema, *definition)) for definition in request["new"]]
        schemas = {schema_id: parsed[number] for schema_id, number in request["schemas"]}
        try:
            turn = _validate_records(request, packed, schemas)
        except DecodeError as error:
            turn = _TimeSliceResult(refused=1, faults=[(0, f"the batch is damaged: {error}")])
        signal.alarm(0)
        responses.write(json.dumps(turn).encode() + b"\n")
        responses.flush()


def _parse_schema(kind: str, text: str, references: Mapping[str, str]) -> Schema | InvalidSchema:
    try:
        return parse(kind, text, references)
    except Undecided:
        raise
    except InvalidSchema as error:  # another registry may have stored a schema that is invalid here
        return error


def _validate_records(
    request: Mapping[str, Any], packed: bytes, schemas: Mapping[SchemaId, _LazySchema]
) -> _TimeSliceResult:
    """Run one turn in the child process: check the records from the index `request["first"]` on."""
    part = request["part"]
    data = decompress(packed, Compression(request["codec"]), request["bytes_max"])
    refused = 0
    faults: list[tuple[int, str]] = []
    deadline = None
    for index, framed in iter_schema_frames(
        data, request["record_count"], part, lambda _: None, is_whole=True
    ):
        if index < request["first"]:
            continue
        if deadline and time.monotonic() >= deadline:
            return _interrupted_result(refused, faults, index)
        if framed is None or framed.schema not in schemas:  # the node has checked the ids
            raise DecodeError(f"record {index} does not fit its length")
        fault = None
        try:
            schema = schemas[framed.schema]()
            if isinstance(schema, InvalidSchema):
                fault = f"the {part} names schema {framed.schema}, which cannot be parsed: {schema}"
            else:
                schema.validate(framed.payload)
        # The check could not find out whether the record is valid.
        except Undecided as error:
            return _interrupted_result(refused, faults, index, f"schema {framed.schema}: {error}")
        except InvalidValue as error:
            fault = f"the {part} does not fit schema {framed.schema}: {error}"
        is_first_fault = fault is not None and refused == 0
        if deadline is None or is_first_fault:
            # One invalid record rejects the whole batch. The search for further invalid records
            # gets half of the time limit, so that it ends well before SIGALRM.
            signal.alarm(request["seconds"])
            seconds = request["seconds"] / 2 if fault else request["turn_seconds"]
            deadline = time.monotonic() + seconds
        if fault is None:
            continue
        refused += 1
        if refused <= REPORTED_RECORD_ERRORS_MAX:
            faults.append((index, fault[:_REASON_CHARACTERS_MAX]))
    return _TimeSliceResult(refused, faults)


def _interrupted_result(
    refused: int, faults: list[tuple[int, str]], index: int, obstacle: str = ""
) -> _TimeSliceResult:
    """Return the result of a turn that ends before the record `index`."""
    if refused:  # one invalid record rejects the batch, so the rest needs no check
        return _TimeSliceResult(refused, faults, obstacle=obstacle)
    return _TimeSliceResult(refused, faults, next_index=index, obstacle=obstacle)
