"""The statements of an outbox, in SQL that PostgreSQL and SQLite both understand.

    ottla_outbox        id, event_id, topic, record_key, record_value, headers, timestamp_ms
    ottla_outbox_relay  id, name, owner, beat

An application inserts events into the first table, and a *relay* publishes and deletes them. The
second table has the *lease* of each outbox, which elects one process as its relay.

The columns are those of release 0.3.0, so an upgrade needs no migration, and both versions can run
at once. `headers` is a JSON list of pairs. Two pairs at its beginning are not headers of the
record:

    ["ottla-outbox", "NAME TIMESTAMP_MS"]  the outbox (percent-encoded) and the time of `send`
    ["ottla-schema", [REQUEST, ...]]       only if the value still lacks its schema id

A relay of 0.3.0 knows neither pair. It publishes the first pair as an ordinary header. It cannot
read the second pair, whose value is a list, and fails on that row. This is intended, since it would
otherwise publish a value without its real schema id. Bits 0 to 32 of `beat` count renewals. Bits 33
to 62 are a hash of the cluster's id, or 0.

Each statement of the relay commits by itself, so a frozen relay holds no lock.
"""

from __future__ import annotations

import hashlib
import json
import re
import time
import uuid
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, TypeAlias
from urllib.parse import quote, unquote

from ottla.app.codecs import Format, SchemaPending, encode
from ottla.app.codecs.deferred import Requests, encode_deferred, requests_for
from ottla.app.error_texts import describe_error
from ottla.app.errors import SendError
from ottla.app.listener import is_topic_name
from ottla.app.outputs import TimedHeaders
from ottla.app.records import HeaderList, Headers, Key, header_list, key_bytes
from ottla.app.telemetry import configured_tracer

if TYPE_CHECKING:  # `dataclass` would resolve a lazy name
    from ottla.app.application import App

EVENTS: Final = "ottla_outbox"
LEASE: Final = "ottla_outbox_relay"
ID_HEADER: Final = "ottla-event-id"
_YEAR_10000_MS: Final = 253_402_300_800_000
"""A timestamp from this value on has a wrong unit, such as microseconds."""
_COLUMNS: Final = "event_id, topic, record_key, record_value, headers, timestamp_ms"
INSERT: Final = (
    f"INSERT INTO {EVENTS} ({_COLUMNS}) "
    "VALUES (:event_id, :topic, :record_key, :record_value, :headers, :timestamp_ms)"
)
_OUTBOX_HEADER: Final = "ottla-outbox"
_SCHEMA_REQUESTS_HEADER: Final = "ottla-schema"
_OUTBOX_HEADER_PREFIX: Final = f'[["{_OUTBOX_HEADER}", "'
_OUTBOX_HEADER_PATTERN: Final = re.compile(re.escape(_OUTBOX_HEADER_PREFIX) + r'(\S+) (\d+)"')
_NAME_CHARACTERS_MAX: Final = 200
_RENEWAL_COUNTER_BITS: Final = 33

Execute: TypeAlias = Callable[[str, dict[str, Any]], Sequence[Sequence[Any]]]
"""Runs and commits a statement with parameters such as `:name`, and returns its rows."""


@dataclass(frozen=True, slots=True)
class Event:
    """An event as the relay reads it from the outbox table."""

    id: int
    """The row id, which grows in the order of the inserts. That is not the order of the commits."""
    event_id: str
    topic: str
    key: bytes | None
    value: bytes | None
    headers: HeaderList
    requests: Requests | None = None
    """The requests to send to the schema registry, if the value lacks its schema id."""
    damage: str | None = None
    """Why the row cannot be read."""


@dataclass(frozen=True, slots=True)
class NewEvent:
    """The arguments of an outbox's `send`."""

    app: App
    topic: str
    value: object
    key: Key
    headers: Headers | None
    timestamp_ms: int | None
    format: Format | None
    outbox: str | None = None
    """The name of the outbox. The default is the name of the app."""

    def build_row_blocking(self) -> dict[str, Any]:
        """Return the parameters of `INSERT`. This may block to wait for the schema registry."""
        began_at = time.monotonic()
        while isinstance(row := self._try_build_row(began_at), SchemaPending):
            row.wait_sync()
        return row

    async def row(self) -> dict[str, Any]:
        """Return the parameters of `INSERT`, like `build_row_blocking` but without blocking the
        loop.
        """
        began_at = time.monotonic()
        while isinstance(row := self._try_build_row(began_at), SchemaPending):
            await row.wait()
        return row

    def _try_build_row(self, began_at: float) -> dict[str, Any] | SchemaPending:
        """Return the row, or a SchemaPending on which to wait before the next try.

        If the registry is too slow, the value is stored without its schema id.
        """
        app, topic = self.app, self.topic
        if not is_topic_name(topic):
            raise SendError(f"{topic!r} is not a topic name: use up to 249 of a-z A-Z 0-9 . _ -")
        time_ms = self.timestamp_ms
        if time_ms is not None and not (type(time_ms) is int and 0 < time_ms < _YEAR_10000_MS):
            raise SendError(
                f"timestamp_ms is a positive int of milliseconds since 1970, not {time_ms!r}; "
                "for a datetime, pass int(moment.timestamp() * 1000)"
            )
        if self.format is None:
            app._expected_formats.check_plain(app.listeners, topic, self.value, self.headers)
        internal_headers: list[tuple[str, object]] = [
            (
                _OUTBOX_HEADER,
                f"{_quote_outbox_name(self.outbox or app.name)} {int(time.time() * 1000)}",
            )
        ]
        registry = app._registry
        try:
            value = encode(self.value, topic, self.format, registry)
        except SchemaPending as pending:
            # If the app has lost the cluster, a send continues at once.
            if self.format is None or (
                registry.is_worth_waiting(began_at) and not registry.has_forgotten
            ):
                return pending
            value, _ = encode_deferred(self.value, topic, self.format)
        if self.format is not None and value is not None:
            # The row can outlive the cluster that gave the id, so the relay finds the id again.
            requests = requests_for(self.value, topic, self.format)
            internal_headers.append((_SCHEMA_REQUESTS_HEADER, requests))
        pairs = [pair for pair in header_list(self.headers) if pair[0] != ID_HEADER]
        app.tracer = app.tracer or configured_tracer(app.name)
        with nullcontext() if app.tracer is None else app.tracer.sending(topic, pairs):
            # Latin-1 maps each byte to one character, so that JSON can store any header value.
            text_headers = [
                (name, data.decode("latin-1") if isinstance(data, bytes) else data)
                for name, data in header_list(pairs)
            ]
        return {
            "event_id": str(uuid.uuid4()),
            "topic": topic,
            "record_key": key_bytes(self.key),
            "record_value": value,
            "headers": json.dumps([*internal_headers, *text_headers]),
            "timestamp_ms": self.timestamp_ms,
        }


@dataclass(frozen=True, slots=True)
class Lease:
    """A row of the lease table, which names the process that may publish an outbox's events."""

    name: str
    """The transactional id and the group of all relays of one outbox."""
    owner: str
    beat: int
    """A counter that grows with each renewal.

    Other processes detect a dead owner because the counter stops changing, so no two machines have
    to compare their clocks.
    """
    id: int = 1

    @property
    def is_first(self) -> bool:
        """Whether this is the first lease, which also covers events without an outbox name."""
        return self.id == 1

    @property
    def outbox(self) -> str:
        """The name of the outbox, which is the beginning of the lease's name."""
        return self.name.rpartition("-outbox-")[0]

    @property
    def cluster_id_hash(self) -> int:
        """The hash of the id of the outbox's cluster, as `first_beat` returns it.

        The value is 0 if the lease is not bound to a cluster.
        """
        return self.beat >> _RENEWAL_COUNTER_BITS << _RENEWAL_COUNTER_BITS

    def belongs_to(self, outbox: str) -> bool:
        return self.outbox == outbox[:_NAME_CHARACTERS_MAX]


def lease_stem(outbox: str) -> str:
    """Return the name of an outbox's lease, without the last hyphen and the random part."""
    return f"{outbox[:_NAME_CHARACTERS_MAX]}-outbox"


def first_beat(cluster_id: str) -> int:
    """Return the initial `Lease.beat` for a cluster, whose high bits are a hash of its id."""
    digest = hashlib.sha256(cluster_id.encode()).digest()
    return (int.from_bytes(digest[:4]) >> 2 or 1) << _RENEWAL_COUNTER_BITS


@dataclass(frozen=True, slots=True)
class Scope:
    """A filter for events: those of one outbox, those that name no outbox, or both."""

    outbox: str | None
    includes_unnamed_events: bool

    def condition(self, parameter: str = "own") -> tuple[str, dict[str, Any]]:
        """Return an SQL condition and its parameters.

        `parameter` names the outbox's placeholder.
        """
        conditions, parameters = [], {}
        if self.outbox is not None:
            prefix = parameters[parameter] = (
                f"{_OUTBOX_HEADER_PREFIX}{_quote_outbox_name(self.outbox)} "
            )
            conditions.append(f"substr(headers, 1, {len(prefix)}) = :{parameter}")
        if self.includes_unnamed_events:
            parameters["named"] = _OUTBOX_HEADER_PREFIX
            conditions.append(f"substr(headers, 1, {len(_OUTBOX_HEADER_PREFIX)}) <> :named")
        return f"({' OR '.join(conditions)})", parameters


@dataclass(frozen=True, slots=True)
class Stamp:
    """The outbox that wrote an event, and the time. An event of release 0.3.0 has neither."""

    outbox: str | None = None
    timestamp_ms: int | None = None


class Tables:
    """Runs the statements of an outbox.

    All methods block, and raise the errors of the database's library.
    """

    def __init__(self, execute: Execute) -> None:
        self._execute = execute

    def oldest(
        self,
        count: int,
        behind: Iterable[Event],
        topics: Iterable[str],
        *,
        scope: Scope | None = None,
        only: str | None = None,
    ) -> list[Event]:
        """Return the `count` oldest events, or only those of the topic `only`.

        `topics` and `behind` are exclusion lists. The result omits all events of `topics`. It also
        omits the events in `behind`, and every event with the same topic and key as one of them.

        Each query starts at the lowest id, because an event with a low id can be committed after
        one with a high id.
        """
        condition, parameters = ("1 = 1", {}) if scope is None else scope.condition()
        conditions = [condition]
        if only is not None:
            conditions.append("topic = :only")
            parameters["only"] = only
        if names := {f"w{index}": topic for index, topic in enumerate(topics)}:
            conditions.append(f"topic NOT IN ({', '.join(f':{name}' for name in names)})")
            parameters |= names
        for index, event in enumerate(behind):
            if event.key is None:
                conditions.append(f"id <> {event.id}")
            else:
                conditions.append(
                    f"(record_key IS NULL OR record_key <> :k{index} OR topic <> :t{index})"
                )
                parameters |= {f"k{index}": event.key, f"t{index}": event.topic}
        return self._select(f"{' AND '.join(conditions)} ORDER BY id LIMIT {count}", parameters)

    def find(self, ids: Iterable[int]) -> list[Event]:
        return self._select(f"id IN ({', '.join(map(str, ids))}) ORDER BY id", {})

    def delete(self, events: Sequence[Event]) -> None:
        """Delete all of the events or none.

        The statement also compares `event_id`, since a row id alone could name a newer event after
        a restore.
        """
        ids = ", ".join(str(event.id) for event in events)
        names = {f"e{index}": event.event_id for index, event in enumerate(events)}
        placeholders = ", ".join(f":{name}" for name in names)
        self._execute(
            f"DELETE FROM {EVENTS} WHERE id IN ({ids}) AND event_id IN ({placeholders})", names
        )

    def count(self, scope: Scope) -> int:
        condition, parameters = scope.condition()
        rows = self._execute(f"SELECT count(*) FROM {EVENTS} WHERE {condition}", parameters)
        return int(rows[0][0])

    def first(self, *scopes: Scope, is_outside: bool = False) -> Stamp | None:
        """Return the stamp of the first event inside one of the scopes, or None if there is none.

        With `is_outside`, use the first event that is outside all of the scopes.
        """
        parts = [scope.condition(f"own{index}") for index, scope in enumerate(scopes)]
        condition = " OR ".join(text for text, _ in parts)
        parameters = {
            name: value for _, scope_parameters in parts for name, value in scope_parameters.items()
        }
        where = f"{'NOT ' if is_outside else ''}({condition}) ORDER BY id LIMIT 1"
        for (headers,) in self._execute(f"SELECT headers FROM {EVENTS} WHERE {where}", parameters):
            match = _OUTBOX_HEADER_PATTERN.match(headers)
            return Stamp(unquote(match[1]), int(match[2])) if match else Stamp()
        return None

    def leases(self) -> list[Lease]:
        rows = self._execute(f"SELECT name, owner, beat, id FROM {LEASE} ORDER BY id", {})
        return [Lease(*row) for row in rows]

    def add_lease(self, outbox: str, seen: Sequence[Lease]) -> None:
        """Add a lease for the outbox, unless another process added one after `seen` was read."""
        # The random part separates the outboxes of two databases that share a cluster.
        self._execute(
            f"INSERT INTO {LEASE} (id, name, owner, beat) "
            f"VALUES ({seen[-1].id + 1 if seen else 1}, :name, '', 0) ON CONFLICT DO NOTHING",
            {"name": f"{lease_stem(outbox)}-{uuid.uuid4().hex[:12]}"},
        )

    def claim(self, seen: Lease, owner: str, beat: int) -> Lease:
        """Change the lease unless another process has renewed it, and return its state."""
        self._execute(
            f"UPDATE {LEASE} SET owner = :owner, beat = {beat} "
            f"WHERE name = :name AND beat = {seen.beat}",
            {"owner": owner, "name": seen.name},
        )
        return next(
            (lease for lease in self.leases() if lease.name == seen.name), Lease("", "", -1)
        )

    def release(self, owner: str) -> None:
        self._execute(f"UPDATE {LEASE} SET owner = '' WHERE owner = :owner", {"owner": owner})

    def _select(self, condition: str, parameters: dict[str, Any]) -> list[Event]:
        rows = self._execute(f"SELECT id, {_COLUMNS} FROM {EVENTS} WHERE {condition}", parameters)
        return [_event_from_row(*row) for row in rows]


def _event_from_row(
    id: int, event_id: str, topic: str, key: Any, value: Any, headers: str, timestamp_ms: int | None
) -> Event:
    requests = None
    try:
        key = _column_bytes(key)
        value = _column_bytes(value)
        texts = json.loads(headers)[1 if headers.startswith(_OUTBOX_HEADER_PREFIX) else 0 :]
        if texts and texts[0][0] == _SCHEMA_REQUESTS_HEADER and isinstance(texts[0][1], list):
            requests = texts.pop(0)[1]
        pairs: HeaderList = [
            (name.encode().decode(), None if text is None else text.encode("latin-1"))
            for name, text in texts
        ]
        pairs.append((ID_HEADER, event_id.encode()))
        if timestamp_ms is not None:
            pairs = TimedHeaders(pairs, int(timestamp_ms))
    except (AttributeError, LookupError, TypeError, ValueError) as error:
        key = key if isinstance(key, bytes) else None
        return Event(id, event_id, topic, key, None, [], damage=describe_error(error))
    return Event(id, event_id, topic, key, value, pairs, requests)


def _column_bytes(column: Any) -> bytes | None:
    """Return a column's value as bytes.

    Raises TypeError if SQLite has stored a text or a number in the column.
    """
    return None if column is None else bytes(memoryview(column))


def _quote_outbox_name(outbox: str) -> str:
    return quote(outbox[:_NAME_CHARACTERS_MAX])
