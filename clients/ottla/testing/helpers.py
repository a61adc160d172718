"""The methods of `Cluster` that send records, and wait for records and groups.

These methods are called the *helpers*. A *wait* is a call of `wait_for_record` or
`wait_for_records`. Each record is returned by at most one wait. Many tests can share a cluster:
`begin_test` stores the end offset of each partition, and the helpers ignore the records below these
offsets.
"""

from __future__ import annotations

import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from operator import methodcaller
from typing import Any, Final

from ottla.core.errors import ConfigError, OttlaError
from ottla.testing.access import HelperClient
from ottla.testing.groups import AssignmentWatcher, check_caught_up, check_fetched
from ottla.testing.isolation import Cleaner, EndOffsetSnapshot
from ottla.testing.received import ReceivedRecords, RecordSearch
from ottla.testing.records import (
    ANY,
    Expected,
    Predicate,
    Record,
    encode,
    encode_header,
    encode_json,
    encode_key,
    list_records,
)
from ottla.testing.report import describe_activity, log_size, logged_warnings
from ottla.testing.waiting import (
    CLOCK,
    NotYet,
    WaitTimeoutError,
    blocks_event_loop,
    deadline_after,
    in_thread,
    is_cancelled,
    wait,
)
from ottla.tools.local.cluster import LocalCluster
from ottla.tools.local.control import Control
lazy from ottla.schemas.client import RegistryClient
lazy from ottla.schemas.formats import InvalidValue

TIMEOUT_SECONDS: Final = 30.0
"""The default time-out of the helpers."""
_ATTEMPT_SECONDS: Final = 5.0
_USE_AIO_ADVICE: Final = (
    "This call has blocked the test's event loop, so no other task could run. "
    "In an async test, await the same method of `cluster.aio`."
)


__tracebackhide__ = methodcaller("errisinstance", (OttlaError, AssertionError))
"""Makes pytest show the line of the test instead of the frames of this module."""


class Helpers(ABC):
    """Helpers for tests of any client. They return only committed records of the present test.

    Several threads may send and wait at once. `timeout` is in seconds, and ends a wait with a
    WaitTimeoutError.
    """

    _control: Control

    def __init__(self) -> None:
        self.__previous_test_end = EndOffsetSnapshot()
        self.__test_start = EndOffsetSnapshot()
        """The end offsets at the start of the current test.

        They are above `__previous_test_end` if fixtures that several tests share wrote records
        between the two tests.
        """
        self.__received: dict[str, ReceivedRecords] = {}
        self.__log_sizes: dict[int, int] = {}
        self.__is_in_test = False
        self.__has_ended = False
        self.__was_helper_used = False
        self.__cleaner = Cleaner()
        self.__fingerprints: dict[int, object] | None = None
        """Each node's fingerprint from just before `__test_start` was last updated.

        A fingerprint is a short summary of the node's state. If none has changed, the end offsets
        need not be read again.
        """

    @property
    def aio(self) -> AsyncHelpers:
        """The async versions of the helpers, for async tests."""
        return AsyncHelpers(self)

    def send(
        self,
        topic: str,
        value: object,
        *,
        key: object = None,
        headers: Mapping[str, object] | Iterable[tuple[str, object]] = (),
        partition: int | None = None,
        subject: str | None = None,
        key_subject: str | None = None,
    ) -> Record:
        """Send one record, and return it when it is acknowledged.

        The bytes are those of `App.send`: text becomes UTF-8, a Protobuf message its binary form,
        and any other value JSON. With `subject`, the value is written in the latest schema of that
        subject of the registry.
        """
        self.__was_helper_used = True
        pairs = headers.items() if isinstance(headers, Mapping) else headers
        with self._admin(TIMEOUT_SECONDS) as access:
            written = access.write(
                _check_name(topic),
                partition,
                encode_key(key) if key_subject is None else self.__encode(key, key_subject),
                self.__encode(value, subject),
                tuple((name, encode_header(name, content)) for name, content in pairs),
            )
            return access.decode([written])[0]

    def wait_for_record(
        self,
        topic: str,
        where: Predicate | None = None,
        *,
        key: Any = ANY,
        value: Any = ANY,
        headers: Any = ANY,
        timeout: float = TIMEOUT_SECONDS,
    ) -> Record:
        """Return the first matching record that no wait has returned yet.

        A dict in `value` or `headers` matches if the record has at least its fields. `where`
        receives the records that meet the other conditions.
        """
        return self.__wait_for_matches(topic, 1, Expected(where, key, value, headers), timeout)[0]

    def wait_for_records(
        self,
        topic: str,
        count: int,
        where: Predicate | None = None,
        *,
        key: Any = ANY,
        value: Any = ANY,
        headers: Any = ANY,
        timeout: float = TIMEOUT_SECONDS,
    ) -> list[Record]:
        """Return the first `count` matching records that no wait has returned yet.

        `wait_for_record` describes the conditions.
        """
        return self.__wait_for_matches(
            topic, _check_count(count), Expected(where, key, value, headers), timeout
        )

    def assert_no_record(
        self,
        topic: str,
        where: Predicate | None = None,
        *,
        key: Any = ANY,
        value: Any = ANY,
        headers: Any = ANY,
        seconds: float = 1.0,
    ) -> None:
        """Raise AssertionError if a matching record has arrived, or arrives within `seconds`.

        Records that a wait has returned are ignored.
        """
        search = RecordSearch(self.__received_records(topic), Expected(where, key, value, headers))
        deadline_ms = deadline_after(seconds)
        if seconds and blocks_event_loop():
            warnings.warn(_USE_AIO_ADVICE, stacklevel=2)

        def attempt(access: HelperClient) -> list[Record]:
            is_last = CLOCK.now_ms() >= deadline_ms
            matches = search.find(access)
            if not matches:
                if not is_last:
                    raise NotYet(f"topic {topic!r} is still watched")
                access.check_nothing_hidden([topic])
                matches = search.find(access)  # A transaction may have ended since the search.
            return list(matches.values())

        if matches := self.__wait(attempt, max(seconds, TIMEOUT_SECONDS), topic):
            title = f"expected no record{search.expected} in topic {topic!r}, but found:"
            raise AssertionError("\n".join([title, *list_records(matches)]))
        if not self.__received_records(topic).has_existed:
            warnings.warn(
                f"topic {topic!r} does not exist; correct its name, or add it to ottla_topics",
                stacklevel=2,
            )

    def records(self, topic: str) -> list[Record]:
        """Return all records that the topic has received in this test so far.

        Waits if an open transaction hides the records of other producers.
        """
        received = self.__received_records(topic)
        self.__wait(received.update_to_end, TIMEOUT_SECONDS, topic)
        return list(received.records)

    def wait_for_assignment(
        self,
        group: str,
        *,
        members: int = 1,
        topics: Iterable[str] = (),
        timeout: float = TIMEOUT_SECONDS,
    ) -> None:
        """Wait until at least `members` consumers of the group fetch all of its partitions.

        They then receive each new record, also with auto.offset.reset=latest. The partitions must
        include those of `topics`.
        """
        names = [topics] if isinstance(topics, str) else list(topics)
        self.__wait(
            AssignmentWatcher(_check_name(group), _check_count(members), names).check, timeout
        )

    def wait_for_consumer(
        self, topic: str, *, count: int = 1, timeout: float = TIMEOUT_SECONDS
    ) -> None:
        """Wait until `count` consumers fetch each partition of the topic. They need no group."""
        check = partial(
            check_fetched,
            topic=_check_name(topic),
            consumers=_check_count(count),
            since_ms=CLOCK.now_ms(),
        )
        self.__wait(check, timeout)

    def wait_caught_up(self, group: str, *, timeout: float = TIMEOUT_SECONDS) -> None:
        """Wait until the group has committed every record of its topics."""
        starts = self.__previous_test_end.offsets(self._control)
        self.__wait(partial(check_caught_up, group_id=_check_name(group), starts=starts), timeout)

    def begin_test(self) -> None:
        """End the previous test, and hide all earlier records from the helpers.

        The pytest plugin calls this before each test.
        """
        if not self.__has_ended:
            self.end_test()
        elif self.__has_changed():
            self.__test_start = self.__previous_test_end.at_current_ends(self._control)
        self._begin_test_without_query()

    def _begin_test_without_query(self) -> None:
        """Begin a test directly after `end_test`, without querying the nodes again."""
        self.__received = {}
        self.__log_sizes = {
            node.node_id: log_size(self._cluster.log_file(node.node_id))
            for node in self._cluster.plan.nodes
        }
        self.__is_in_test, self.__has_ended, self.__was_helper_used = True, False, False

    def end_test(self, *, clean_up: bool | None = None) -> None:
        """End the test that `begin_test` began.

        Records that are sent before the next test are kept.

        With `clean_up`, this waits until the running consumer groups have processed the test's
        records, and then deletes the records. A topic without a consumer begins at offset 0 again.
        By default, `clean_up` is on if the test has used a helper.
        """
        if self.__has_ended:
            return
        problems: list[str] = []
        if self.__has_changed():
            self._control.call_all("wait_replicated")
            is_wanted = self.__was_helper_used if clean_up is None else clean_up
            if is_wanted and self.__is_in_test and self._is_disposable:
                problems = self.__clean_up()
            self.__test_start = self.__test_start.at_current_ends(self._control)
        self.__previous_test_end = self.__test_start
        self.__received = {}
        self.__is_in_test, self.__has_ended = False, True
        for problem in problems:  # last, because a filter may turn a warning into an error
            warnings.warn(problem, stacklevel=2)

    @property
    def start_offsets(self) -> dict[str, list[int]]:
        """For each topic that has records of earlier tests, the offset after those records, as a
        list with one entry per partition.
        """
        offsets: dict[str, list[int]] = {}
        for (topic, index), offset in sorted(
            self.__previous_test_end.offsets(self._control).items()
        ):
            topic_offsets = offsets.setdefault(topic, [])
            gap_zeros = [0] * (index - len(topic_offsets))
            topic_offsets += [*gap_zeros, offset]
        return {topic: ends for topic, ends in offsets.items() if any(ends)}

    def report(self) -> str:
        """Describe the nodes' warnings, this test's last records, and each group's lag."""
        lines = [self._cluster.why_ended(node_id) for node_id in self._cluster.ended()]
        for node in self._cluster.plan.nodes:
            file = self._cluster.log_file(node.node_id)
            if logged := logged_warnings(file, self.__log_sizes.get(node.node_id, 0)):
                lines.append(f"The last warnings of node {node.node_id}:")
                lines += [f"  {line}" for line in logged]
        with self._admin(_ATTEMPT_SECONDS) as access:
            return "\n".join(
                [
                    *lines,
                    *self.__describe_disruptions(),
                    *describe_activity(access, self.__test_start),
                ]
            )

    @property
    @abstractmethod
    def _cluster(self) -> LocalCluster: ...

    @property
    @abstractmethod
    def _is_disposable(self) -> bool:
        """Whether this object has created the cluster, and so may delete its data."""

    @abstractmethod
    def _admin(self, timeout_seconds: float = ...) -> HelperClient: ...

    @abstractmethod
    def _registry_client(self) -> RegistryClient: ...

    @abstractmethod
    def _describe_faults(self) -> list[str]: ...

    def _forget_records(self) -> None:
        self.__received = {}
        self.__fingerprints = None

    def __has_changed(self) -> bool:
        """Return whether `__test_start` may be outdated.

        If so, the caller must update `__test_start`.
        """
        before, self.__fingerprints = self.__fingerprints, self._control.call_all("fingerprint")
        return before != self.__fingerprints

    def __clean_up(self) -> list[str]:
        """Clean up after a test, and return the warnings."""
        problems = []
        try:
            with self._admin() as access:
                # `renews` lets the cleaner recreate unused topics. That is done only in a healthy
                # cluster.
                renews = not self.__describe_disruptions()
                for problem in self.__cleaner.clean_up(access, self.__test_start, renews=renews):
                    problems.append(problem)
        except (OttlaError, NotYet) as error:
            problems.append(f"the records of an earlier test remain: {error}")
        return problems

    def __describe_disruptions(self) -> list[str]:
        absent = {node.node_id for node in self._cluster.plan.nodes} - set(
            self._control.unpaused_nodes()
        )
        nodes = [f"Node {node_id} is stopped or paused." for node_id in sorted(absent)]
        return nodes + self._describe_faults()

    def __attempt[T](self, attempt: Callable[[HelperClient], T], access: HelperClient) -> T:
        if not self._control.unpaused_nodes():
            raise NotYet("no node of the test cluster runs")
        return attempt(access)

    def __received_records(self, topic: str) -> ReceivedRecords:
        return self.__received.setdefault(
            _check_name(topic), ReceivedRecords(topic, self.__test_start)
        )

    def __wait_for_matches(
        self, topic: str, count: int, expected: Expected, timeout: float
    ) -> list[Record]:
        search = RecordSearch(self.__received_records(topic), expected)
        return self.__wait(partial(search.take, count=count), timeout, topic)

    def __wait[T](
        self, attempt: Callable[[HelperClient], T], timeout: float, topic: str | None = None
    ) -> T:
        """Retry `attempt` until it raises no NotYet.

        After `timeout`, raise a WaitTimeoutError that describes the cluster's activity, beginning
        with `topic`.
        """
        self.__was_helper_used = True
        self._control.call_all("wait_replicated")
        with self._admin(_ATTEMPT_SECONDS) as access:
            try:
                return wait(partial(self.__attempt, attempt, access), timeout)
            except NotYet as missing:
                lines = [f"after {timeout:g} s, {missing}"]
            if blocks_event_loop():
                lines.append(_USE_AIO_ADVICE)
            if not is_cancelled():
                lines += self.__describe_disruptions()
                lines += describe_activity(access, self.__test_start, topic)
        raise WaitTimeoutError("\n".join(lines))

    def __encode(self, content: object, subject: str | None) -> bytes | None:
        if subject is None or content is None:
            return encode(content)
        try:
            return self._registry_client().encoder(subject).encode(encode_json(content))
        except InvalidValue as error:
            raise ConfigError(f"the value {error}") from None


class AsyncHelpers:
    """The helpers for async tests.

    Each runs in a thread, so that the code under test keeps the event loop.
    """

    def __init__(self, helpers: Helpers) -> None:
        self.send = in_thread(helpers.send)
        self.wait_for_record = in_thread(helpers.wait_for_record)
        self.wait_for_records = in_thread(helpers.wait_for_records)
        self.assert_no_record = in_thread(helpers.assert_no_record)
        self.records = in_thread(helpers.records)
        self.wait_for_assignment = in_thread(helpers.wait_for_assignment)
        self.wait_for_consumer = in_thread(helpers.wait_for_consumer)
        self.wait_caught_up = in_thread(helpers.wait_caught_up)


def _check_name(name: object) -> str:
    if not isinstance(name, str) or not name:
        raise ConfigError(f"expected the name of one topic or group, not {name!r}")
    return name


def _check_count(count: object) -> int:
    if not isinstance(count, int) or count < 1:
        raise ConfigError(f"expected a whole number from 1, not {count!r}")
    return count
