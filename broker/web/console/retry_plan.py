"""Plans a retry of dead letters, and carries out exactly that plan.

A plan is not stored. Its form has the places of its letters, and a digest of what happens to each.
A confirmation plans those letters again, and sends them only if the digest is the same. A finished
letter is in no plan, so a confirmation that is repeated sends nothing, in whichever web process.

The form also has a basis (broker/web/stale_plans.py) with the ids of the plan's topics. The digest
covers what a basis cannot: letters that are finished out of order, and newer values of their keys.
"""

from __future__ import annotations

import hashlib
from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from broker.http.site.messages import PLACEHOLDER_BOOTSTRAP_ADDRESS
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.inspection.plan_basis import StalePlanError
from ottla.client.options import ClientOptions
from ottla.dead_letters.retry import Original, Report, RetryStep, Selection, retry
from ottla.tools.search import Decoder, Shown

EXCERPT_CHARACTERS_MAX: Final = 120
DELIVERY_SECONDS: Final = 20.0
"""How long a page waits for a destination that does not accept its records."""
_STALE_REASON: Final = (
    "letters of this plan are already finished, their records have changed, or their keys have "
    "newer values"
)
_NEWER_VALUE_REASON: Final = "a record of this plan could now replace a newer value of its key"


@dataclass(frozen=True, slots=True)
class PlannedRecord:
    """A record that a plan sends, with the place of its letter. None stands for null."""

    letter: tuple[int, int]
    destination: tuple[str, int]
    key_excerpt: str | None
    value_excerpt: str | None


@dataclass(slots=True)
class RetryPlan:
    report: Report = field(default_factory=Report)
    records: list[PlannedRecord] = field(default_factory=list)
    step_digests: dict[tuple[int, int], bytes] = field(default_factory=dict)
    """What happens to each letter that is sent or skipped, by partition and offset, in order."""

    @property
    def digest(self) -> str:
        return hashlib.sha256(b"".join(self.step_digests.values())).hexdigest()

    @property
    def places(self) -> str:
        """The letters that are sent or skipped, such as 0:17,0:19."""
        return ",".join(f"{partition}:{offset}" for partition, offset in self.step_digests)


def plan_retry(options: ClientOptions, selection: Selection, decoder: Decoder | None) -> RetryPlan:
    """Return what a retry would do. The plan lists its records only if there is a `decoder`."""
    plan = RetryPlan()

    def add(steps: Iterable[RetryStep]) -> None:
        for step in steps:
            if letter := step.finished_letter:
                plan.step_digests[letter] = _digest(step)
                if step.record and decoder:
                    plan.records.append(_planned_record(letter, step.record, decoder))

    retry(
        PLACEHOLDER_BOOTSTRAP_ADDRESS,
        options,
        selection,
        plan.report,
        execute=False,
        before_commit=add,
    )
    return plan


def execute_plan(options: ClientOptions, selection: Selection, digest: str, report: Report) -> None:
    """Retry the selected letters if their plan has this digest. Raises StalePlanError otherwise.

    `report` is valid after an exception too.
    """
    # The whole plan is checked first, so that an outdated one neither sends some of its records nor
    # fences a retry that is running.
    plan = plan_retry(options, selection, None)
    if plan.digest != digest:
        raise StalePlanError(_NEWER_VALUE_REASON if plan.report.held_back else _STALE_REASON)
    remaining = deque(plan.step_digests.values())

    def check(steps: Iterable[RetryStep]) -> None:
        for step in steps:
            if step.finished_letter and not (remaining and remaining.popleft() == _digest(step)):
                raise StalePlanError(_STALE_REASON)

    retry(
        PLACEHOLDER_BOOTSTRAP_ADDRESS,
        options,
        selection,
        report,
        execute=True,
        before_commit=check,
        delivery_seconds=DELIVERY_SECONDS,
    )
    if remaining:
        raise StalePlanError(_STALE_REASON)


def _digest(step: RetryStep) -> bytes:
    outcome = step.finished_letter, step.record, step.duplicates, step.is_skipped_superseded
    return hashlib.sha256(repr(outcome).encode()).digest()


def _planned_record(letter: tuple[int, int], original: Original, decoder: Decoder) -> PlannedRecord:
    topic, partition = original.destination
    record = ConsumerRecord(
        topic=topic,
        partition=partition,
        offset=original.offset or 0,
        timestamp=0,
        key=original.key,
        value=original.value,
        headers=original.headers,
    )
    return PlannedRecord(
        letter, original.destination, _excerpt(decoder.key(record)), _excerpt(decoder.value(record))
    )


def _excerpt(shown: Shown) -> str | None:
    if shown.kind == "null":
        return None
    text, is_cut = shown.line(EXCERPT_CHARACTERS_MAX)
    return text + "…" if is_cut else text
