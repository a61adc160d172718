"""Sends numbers through a pipeline, kills its program, and then kills one broker after another.

Each broker is killed once, so every leader and every coordinator fails over. A killed broker starts
again only after new numbers have passed through the pipeline without it.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor

from ottla.core.errors import OttlaError
from tests.conformance.compatibility.scene import Scene
from tests.conformance.frameworks.pipeline import Pipeline
from tests.conformance.frameworks.verdict import Arrival, Phase, Promise, Verdict, judge

_SEND_INTERVAL_SECONDS = 0.03
_PROGRESS_RECORDS = 30
_LATE_DUPLICATES_SECONDS = 1.0


class Trial:
    """One run. A thread sends the input, and another thread reads the output."""

    def __init__(self, pipeline: Pipeline) -> None:
        self._pipeline = pipeline
        self._sent = 0
        self._arrivals: list[Arrival] = []
        self._phase = Phase.STARTED
        self._input_ends = threading.Event()
        self._output_ends = threading.Event()
        self._threads: list[Future[None]] = []

    def run(self, promise: Promise, brokers: Sequence[int] = (1, 2, 3)) -> Verdict:
        """`brokers` are killed in this order, in each cluster of the pipeline."""
        problems = []
        try:
            self._run_under_load(brokers)
            self._pipeline.check_result(self._sent)
        except (AssertionError, OttlaError, OSError, ValueError) as error:
            problems.append(str(error))
        return judge(promise, self._sent, self._arrivals, problems)

    def _run_under_load(self, brokers: Sequence[int]) -> None:
        self._pipeline.start()
        with ThreadPoolExecutor(2) as pool:
            sender, receiver = self._threads = [pool.submit(self._send), pool.submit(self._receive)]
            try:
                self._wait_progress("after the start")
                self._restart_program()
                for broker in brokers:
                    self._restart_broker(broker)
                self._wait_progress("after the last broker returned")
                self._input_ends.set()
                sender.result()
                self._wait_for("the last records", range(1, self._sent + 1))
                time.sleep(_LATE_DUPLICATES_SECONDS)
            finally:
                self._input_ends.set()
                self._output_ends.set()
        receiver.result()

    def _restart_program(self) -> None:
        self._phase = Phase.PROGRAM_KILLED
        self._pipeline.kill()
        self._pipeline.start()
        self._wait_progress("after the restart of the program")

    def _restart_broker(self, broker: int) -> None:
        self._phase = Phase.BROKER_KILLED
        for cluster in self._pipeline.clusters:
            cluster.kill(broker)
        self._wait_progress(f"without broker {broker}")
        for cluster in self._pipeline.clusters:
            cluster.start(broker)
            Scene(cluster, "", may_kill=False).recover()

    def _wait_progress(self, when: str) -> None:
        first = self._sent + 1
        self._wait_for(f"new records {when}", range(first, first + _PROGRESS_RECORDS))

    def _wait_for(self, what: str, numbers: range) -> None:
        def have_arrived() -> bool:
            for thread in self._threads:
                if thread.done():
                    thread.result()  # raises the error that ended the thread
            return {arrival.number for arrival in self._arrivals}.issuperset(numbers)

        self._pipeline.wait(what, have_arrived)

    def _send(self) -> None:
        while not self._input_ends.wait(_SEND_INTERVAL_SECONDS):
            if self._pipeline.send(self._sent + 1):
                self._sent += 1

    def _receive(self) -> None:
        while not self._output_ends.is_set():
            for number in self._pipeline.receive():
                self._arrivals.append(Arrival(number, time.monotonic() * 1_000, self._phase))
