"""Names the lines of `ottla produce` that are not stored, so that an import can be resumed."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from ottla.client.errors import DeadlineError, DeliveryError, NotSentError, sentence
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
lazy from ottla.client.producer import Producer
lazy from ottla.client.producing.accumulator import Delivery, OnDelivery


class Deliveries:
    """The outcomes of the lines that a producer sends. `unit` is "line" or "element"."""

    def __init__(self, producer: Producer, unit: str) -> None:
        self.producer = producer
        self._unit = unit
        self._last_number = 0
        # The error of each failed line, in the order of the failures. Reading stops at the first
        # failure, so the producer's buffer bounds their number.
        self._errors: dict[int, OttlaError] = {}

    def reporter_for(self, number: int) -> OnDelivery:
        """Return the `on_delivery` for the line that is about to be sent."""
        self._last_number = number
        return partial(self._on_delivery, number)

    def flush(self, *, is_input_read: bool = False) -> None:
        """Flush the producer. Raises DeliveryError, which names the lines, if any has failed."""
        self.producer.flush()
        if not self._errors:
            return
        if self.producer.transactional_id is not None:
            number, outcome = next(iter(self._errors)), "the transaction is aborted"
        else:
            number = min(self._errors, key=lambda n: (isinstance(self._errors[n], NotSentError), n))
            outcome = self._describe_outcome(is_input_read=is_input_read)
        reason = sentence(self._errors[number])
        raise DeliveryError(f"{self._unit} {number} was not delivered: {reason}; {outcome}")

    def _on_delivery(self, number: int, delivery: Delivery) -> None:
        if delivery.error is not None:
            self._errors.setdefault(number, delivery.error)

    def _describe_outcome(self, *, is_input_read: bool) -> str:
        in_doubt = {number for number, error in self._errors.items() if _leaves_doubt(error)}
        missing = _runs_of(self._errors.keys() - in_doubt)
        rest_start = None if is_input_read else self._last_number + 1
        if missing and missing[-1][-1] == self._last_number:
            rest_start = missing.pop().start
        names = [self._name(missing)] if missing else []
        if rest_start is not None:
            names.append(f"everything from {self._unit} {rest_start} on")
        count = self.producer.delivered
        parts = ["1 record is stored" if count == 1 else f"{count} records are stored"]
        if in_doubt:
            parts.append(f"perhaps stored: {self._name(_runs_of(in_doubt))}")
        if names:
            parts.append(f"not stored: {', and '.join(names)}")
        return "; ".join(parts)

    def _name(self, runs: list[range]) -> str:
        """Return a text such as "lines 3, 7-9"."""
        texts = (f"{run[0]}-{run[-1]}" if len(run) > 1 else str(run[0]) for run in runs)
        return f"{self._unit}{'s' if sum(map(len, runs)) > 1 else ''} {', '.join(texts)}"


def _leaves_doubt(error: OttlaError) -> bool:
    """Return whether the broker may have stored a record that has failed with this error."""
    is_unknown = isinstance(error, ProtocolError) and error.code is ErrorCode.UNKNOWN_SERVER_ERROR
    return is_unknown or isinstance(error, DeadlineError)


def _runs_of(numbers: Iterable[int]) -> list[range]:
    """Return the numbers as ascending runs of consecutive numbers."""
    runs: list[range] = []
    for number in sorted(numbers):
        start = runs.pop().start if runs and runs[-1].stop == number else number
        runs.append(range(start, number + 1))
    return runs
