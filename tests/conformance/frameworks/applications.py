"""The pipelines of libraries whose programs do more than copy a topic."""

from __future__ import annotations

from ottla.client.admin import Admin
from tests.chaos.exactly_once.application import INPUT
from tests.chaos.streams.checker import differences
from tests.chaos.streams.instance import Instance, compile_application
from tests.conformance.frameworks.pipeline import Pipeline
from tests.conformance.frameworks.verdict import KEYS


class Faust(Pipeline):
    """One worker."""

    arguments = ("worker", "--loglevel=info")

    def kill(self) -> None:
        """Wait for the first commit: without one, Faust can skip records after its restart."""
        inputs = {(INPUT, index) for index in range(KEYS)}
        with Admin(self.bootstrap) as admin:
            self.wait("the first commit", lambda: inputs <= set(admin.committed_offsets("copiers")))
        super().kill()


class Celery(Pipeline):
    """One worker. A second process sends the tasks, and is never killed."""

    arguments = ("worker",)

    def prepare(self) -> None:
        super().prepare()
        self._sender = self.spawn("send")

    def send(self, number: int) -> bool:
        assert self._sender.stdin is not None
        self._sender.stdin.write(b"%d\n" % number)
        return True


class Sums(Pipeline):
    """A program that writes the sum of each key. The difference of two sums is the added number.

    A state that is restored wrongly therefore appears as a wrong number.
    """

    def prepare(self) -> None:
        super().prepare()
        self.records: list[tuple[bytes, bytes]] = []
        self._sums = {b"k%d" % key: 0 for key in range(KEYS)}

    def receive(self) -> list[int]:
        numbers = []
        for key, total in self.read_records():
            self.records.append((key, total))
            if key in self._sums:
                numbers.append(int(total) - self._sums[key])
                self._sums[key] = int(total)
        return numbers


class KafkaStreams(Sums):
    """One instance of the application of `make streams`, which also sums after a repartition."""

    def prepare(self) -> None:
        super().prepare()
        compile_application(self.folder)

    def start(self) -> None:
        self._instance = Instance(1, "classic", self.bootstrap, self.folder)
        self.stack.callback(self._instance.kill)

    def kill(self) -> None:
        self._instance.kill()

    def check_running(self) -> None:
        self._instance.state()

    def check_result(self, sent: int) -> None:
        def has_all_sums() -> bool:
            self.receive()
            return len(self.records) >= 2 * sent

        self.wait("the sums after the repartition", has_all_sums)
        inputs = [(b"k%d" % (number % KEYS), b"%d" % number) for number in range(1, sent + 1)]
        wrong = differences(inputs, self.records)
        assert not wrong, ", ".join(wrong)
