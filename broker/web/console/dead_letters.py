"""The console's pages that list dead letters and retry them, as `ottla dlt` does.

A *dead letter*, or *letter*, is a copy of a record that a consumer could not process, stored in a
dead letter topic with the error in its headers. A *retry* sends letters back to their source topic.
The progress of retries is stored under a consumer group, and a letter is *waiting* until it has
been retried or skipped.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, Final, Literal

from broker.http.site.problems import EXPECTED_ERRORS, Problem, problem_from_exception
from broker.web.console.listing import FILTER_PARAMETERS, RecordListing
from broker.web.console.page import (
    PageDeclaration,
    PageRequest,
    PageResult,
    Redirect,
    TemplateView,
    link,
    parse_number,
)
from broker.web.console.retry_plan import execute_plan, plan_retry
from broker.web.stale_plans import refuse_stale_form
from ottla.client.consuming.fetcher import ConsumerRecord
from ottla.client.inspection.plan_basis import StalePlanError, basis_of
from ottla.core.security.acls import Operation, ResourceType
from ottla.dead_letters.expiry import Expiries
from ottla.dead_letters.failure import read_failure
from ottla.dead_letters.headers import retry_group, source_topic
from ottla.dead_letters.progress import Progress
from ottla.dead_letters.reader import read_progress, starting_at
from ottla.dead_letters.retry import Report, Selection

TOPICS_PER_PAGE: Final = 20
COUNTED_LETTERS_MAX: Final = 100
LETTERS_PER_RETRY_MAX: Final = 1_000
"""The most letters in one retry."""
TRACE_CHARACTERS_MAX: Final = 2_000
_PARTITION_OFFSET_PATTERN: Final = re.compile(r"([0-9]{1,9}):([0-9]{1,18})")
_NOTHING_SENT: Final = "Nothing was sent this time"
_NEW_PLAN_ADVICE: Final = "the new plan is below"


def show_topics(request: PageRequest) -> TemplateView:
    user = request.user
    names = [topic.name for topic in user.topics() if source_topic(topic.name)]
    page = request.paginate(sorted(names), TOPICS_PER_PAGE)
    rows = []
    for name in page.rows:
        try:
            rows.append(_topic_row(request, name))
        except EXPECTED_ERRORS as error:
            problem = problem_from_exception(error)
            if problem.status == 503:  # each further topic could wait for the same broker
                raise
            rows.append({"topic": name, "unknown_because": problem.detail})
    return TemplateView("dead_letters.html", {"page": page, "rows": rows})


def _topic_row(request: PageRequest, name: str) -> dict[str, object]:
    listing = RecordListing(request, name)
    # Subtracting offsets would give a wrong count, because transaction markers have offsets too.
    # The letters are therefore read.
    unretried = _UnretriedLetters(request, listing)
    search_result = listing.search(
        unretried.ranges(), True, COUNTED_LETTERS_MAX + unretried.retried_count_max
    )
    letters = [*filter(unretried.is_waiting, search_result.records)]
    latest = letters[0] if letters else None
    return {
        "topic": name,
        "unknown_because": None,
        "waiting": len(letters),
        "has_more": search_result.cursor is not None or _omits_letters(listing),
        "sees_retries": unretried.sees_retries,
        "timestamp": None if latest is None else latest.timestamp,
        "failure": None if latest is None else read_failure(latest.headers),
    }


def _omits_letters(listing: RecordListing) -> bool:
    """Return whether a search has left out letters that it could not read or check."""
    return bool(
        listing.is_partial
        or listing.offline
        or listing.reader.held_back
        or listing.filter.too_large
        or listing.decoder.warning
    )


def show_dead_letters(request: PageRequest) -> TemplateView:
    name = request.path["topic"]
    listing = RecordListing(request, name)
    unretried = _UnretriedLetters(request, listing)
    if "all" in request.query:
        search_result, next_query = listing.page(listing.ranges())
    else:
        search_result, next_query = listing.page(unretried.ranges(), unretried.is_waiting)
    letters, expiries = [], Expiries(request.user.admin)
    for record in search_result.records:
        failure = read_failure(record.headers)  # shown instead of the raw error headers
        row = listing.rows.row(replace(record, headers=failure.headers))
        texts = ((failure.exception or "").rpartition(".")[2], failure.message or "")
        error_lines = [listing.rows.line_of(text) for text in texts]
        if not any(text.is_marked for text in error_lines):
            row = replace(row, matching_headers=listing.rows.matching_headers(record))
        letters.append((row, failure, error_lines, unretried.state(record), expiries.of(record)))
    group, conditions = retry_group(name), _filter_parameters(request)
    values = {
        "name": name,
        "source": source_topic(name),
        "listing": listing,
        "found": search_result,
        "letters": letters,
        "trace_excerpt": _trace_excerpt,
        "onward_url": request.link(**next_query) if search_result.cursor else None,
        "retry_url": link(f"/dead-letters/{name}/retry", **conditions),
        "is_filtered": bool(conditions),
        "omits_letters": _omits_letters(listing),
        "hidden_group": None if unretried.sees_retries else group,
        "may_retry": request.user.may(Operation.WRITE, ResourceType.TRANSACTIONAL_ID, group)
        and request.user.may(Operation.READ, ResourceType.GROUP, group),
    }
    return TemplateView("letters.html", values)


def _trace_excerpt(trace: str) -> str:
    """Return the part of a stack trace that has the root cause.

    Python prints that cause last. Java prints it above its frames, of which there can be hundreds.
    """
    if "\n\tat " not in trace or len(trace) <= TRACE_CHARACTERS_MAX:
        return trace[-TRACE_CHARACTERS_MAX:]
    start = trace.rfind("\nCaused by: ") + 1
    return trace[start : start + TRACE_CHARACTERS_MAX]


def show_retry_plan(request: PageRequest) -> TemplateView:
    """Show the plan of the retry that the query selects, or the result that the query reports."""
    name = request.user.topic(request.path["topic"]).name
    if "sent" in request.query:
        counts = {
            field: parse_number(request.query.get(field, ""), "the count") or 0
            for field in ("sent", "skipped", "held")
        }
        return TemplateView("retried.html", {"name": name, **counts})
    chosen_offsets, conditions = _selected_offsets(request.query), _filter_parameters(request)
    places = [
        f"{i}:{offset}"
        for i, offsets in (chosen_offsets or {}).items()
        for offset in sorted(offsets)
    ]
    listing = RecordListing(request, name)
    selection = replace(
        _selection(request, name, chosen_offsets), matches=_matcher(listing) if conditions else None
    )
    values: dict[str, Any] = {
        "name": name,
        "places": places,
        "conditions": conditions,
        "listing": listing,
        "letters_max": LETTERS_PER_RETRY_MAX,
        "link_to_plan": partial(_link_to_plan, request),
        "allowed_topics": selection.allowed_topics,
        "plan": None,
    }
    try:
        listing.ranges(None)  # lets the page say if an open transaction hides letters
        plan = plan_retry(request.user.options, selection, listing.decoder)
        topics = sorted({name, *(topic for topic, _ in plan.report.sent)})
        values |= {"plan": plan, "basis": basis_of(request.user.admin.describe_topics(topics))}
    except EXPECTED_ERRORS as error:  # the page keeps its fields, which may remove the cause
        values["problem"] = problem_from_exception(error)
    return TemplateView("retry.html", values)


def execute_retry(request: PageRequest) -> PageResult:
    """Carry out the plan in the form. The query's filter is not applied again."""
    name = request.user.topic(request.path["topic"]).name
    offsets = _selected_offsets({"letters": request.form.get("letters", "")})
    selection, report = _selection(request, name, offsets), Report()
    # The selection lacks the letters that the plan holds back, so the report does not count them.
    held = parse_number(request.form.get("held", ""), "the count")
    basis = request.form.get("basis", "")
    refuse_stale_form(request.user, basis, _NOTHING_SENT, _NEW_PLAN_ADVICE)
    try:
        execute_plan(request.user.options, selection, request.form.get("plan", ""), report)
    except StalePlanError as error:
        sent = report.sent.total()
        outcome = f"The retry has stopped after {sent:,} records" if sent else _NOTHING_SENT
        raise Problem(409, f"{outcome}, because {error.reason}; {_NEW_PLAN_ADVICE}") from None
    except EXPECTED_ERRORS as error:
        values = {
            "name": name,
            "problem": problem_from_exception(error),
            "sent": report.sent.total(),
            "unconfirmed": report.unconfirmed,
            "plan_url": _link_to_plan(request),
        }
        return TemplateView("retried.html", values)
    sent, skipped = report.sent.total(), report.skipped or None
    return Redirect(link(f"/dead-letters/{name}/retry", sent=sent, skipped=skipped, held=held))


def _link_to_plan(request: PageRequest, **changes: object) -> str:
    """Return the URL of a plan for the same letters, with other options."""
    if request.query.get("letters") == "":
        # A link omits empty fields, and a plan without this field ignores the ticked letters.
        changes["letters"] = ",".join(filter(_PARTITION_OFFSET_PATTERN.fullmatch, request.query))
    return request.link(**changes)


def _selection(request: PageRequest, topic: str, offsets: dict[int, set[int]] | None) -> Selection:
    return Selection(
        topic,
        letters_max=LETTERS_PER_RETRY_MAX,
        allowed_topics=request.query.get("allow", "").replace(",", " ").split(),
        skip_unsendable="skip" in request.query,
        include_old="old" in request.query,
        include_superseded="superseded" in request.query,
        skip_superseded="skip-superseded" in request.query,
        offsets=offsets,
    )


def _filter_parameters(request: PageRequest) -> dict[str, str]:
    names = (*FILTER_PARAMETERS, "partition", "from", "until", "zone", "schema")
    return {name: text for name in names if (text := request.query.get(name))}


def _matcher(listing: RecordListing) -> Callable[[ConsumerRecord], bool]:
    ranges = listing.ranges(None)
    return lambda record: (
        record.offset in ranges.get(record.partition, ()) and listing.filter.matches(record)
    )


def _selected_offsets(query: Mapping[str, str]) -> dict[int, set[int]] | None:
    """Return the chosen offsets by partition, or None if the query has no `letters`.

    `letters` is a list such as 0:17,0:19. Without JavaScript, each checkbox is a field too.
    """
    if "letters" not in query:
        return None
    offsets_by_partition: dict[int, set[int]] = {}
    for place in (
        *filter(None, query["letters"].split(",")),
        *filter(_PARTITION_OFFSET_PATTERN.fullmatch, query),
    ):
        place_match = _PARTITION_OFFSET_PATTERN.fullmatch(place.strip())
        if place_match is None:
            raise Problem(422, f"'{place[:40]}' is no letter; write partition:offset, such as 0:17")
        offsets_by_partition.setdefault(int(place_match[1]), set()).add(int(place_match[2]))
    if not offsets_by_partition:
        raise Problem(422, "no letter is chosen; go back and tick the letters to retry")
    return offsets_by_partition


class _UnretriedLetters:
    """Selects the letters that are not retried yet.

    If the user may not see the progress of retries, all letters count as waiting.
    """

    def __init__(self, request: PageRequest, listing: RecordListing) -> None:
        self._listing = listing
        self._progress: dict[int, Progress] = {}
        name = listing.reader.topic
        self.sees_retries = request.user.may_describe(ResourceType.GROUP, retry_group(name))
        if self.sees_retries:
            stored_progress = read_progress(request.user.cluster, name)
            self._progress = {index: progress for (_, index), progress in stored_progress.items()}

    @property
    def retried_count_max(self) -> int:
        """How many letters within `ranges` may have been retried already, out of order.

        A search must read this many extra records. The result is at most `LETTERS_PER_RETRY_MAX`.
        """
        # `ahead` has the ranges of offsets beyond `progress.offset` that are already retried.
        runs = (run for progress in self._progress.values() for run in progress.ahead)
        return min(sum(map(len, runs)), LETTERS_PER_RETRY_MAX)

    def ranges(self) -> dict[int, range]:
        """Return the listing's offsets by partition, without the start that is wholly retried."""
        ranges = self._listing.ranges().items()
        return {
            i: starting_at(offsets, self._progress.get(i, Progress()).offset)
            for i, offsets in ranges
        }

    def is_waiting(self, letter: ConsumerRecord) -> bool:
        """Whether the letter still waits for a retry."""
        return self.state(letter) == "waiting"

    def state(self, letter: ConsumerRecord) -> Literal["waiting", "skipped", "done"]:
        """Return "done" for a finished letter, unless it is known to be skipped."""
        progress = self._progress.get(letter.partition, Progress())
        if not progress.is_done(letter.offset):
            return "waiting"
        return "skipped" if progress.is_skipped(letter.offset) else "done"


PAGES: Final = (
    PageDeclaration("/dead-letters", "dead-letters", show_topics),
    PageDeclaration("/dead-letters/{topic}", "dead-letters", show_dead_letters),
    PageDeclaration(
        "/dead-letters/{topic}/retry", "dead-letters", show_retry_plan, {"retry": execute_retry}
    ),
)
