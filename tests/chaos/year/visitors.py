"""Clients that come once, each with a new transactional id, group or subject.

A visitor repeats its change until it is acknowledged, so the model knows the exact state. A deleted
key, group or subject is never written again: nothing would hide its return.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import random
import struct
from collections.abc import Iterator, Mapping
from urllib.error import HTTPError

from ottla.client import TransactionalProducer
from ottla.core.errors import ErrorCode, OttlaError, ProtocolError
from tests.chaos.year.cluster import AgeingCluster
from tests.chaos.year.model import PROFILES, Model
from tests.chaos.year.reading import VISITOR_PREFIX, call_registry, retry

PROFILES_KEPT, GROUPS_KEPT, SUBJECTS_KEPT = 12, 3, 4
PROFILE_SUBJECT = f"{PROFILES[0]}-value"
Changes = Mapping[bytes, bytes | None]


class Visitors:
    def __init__(self, cluster: AgeingCluster, model: Model, seed: int) -> None:
        self._cluster = cluster
        self._model = model
        self._rng = random.Random(f"visitors {seed}")
        self._numbers = itertools.count()

    def start(self) -> None:
        self._register(PROFILE_SUBJECT, "string")
        self.visit()

    def visit(self) -> None:
        """Add and delete some of everything."""
        with self.open_transactions():
            self._change_groups()
            self._change_subjects()

    @contextlib.contextmanager
    def open_transactions(self) -> Iterator[None]:
        """Two transactions are open during the block. Then one commits, and the other aborts."""
        changes = self._changes()
        with self._transaction(changes, commits=True):  # noqa: SIM117
            with self._transaction(self._changes(), commits=False):
                yield
        self._model.commit(changes)

    @contextlib.contextmanager
    def _transaction(self, changes: Changes, *, commits: bool) -> Iterator[None]:
        cluster, name = self._cluster, self._name()

        def begin() -> TransactionalProducer:
            producer = TransactionalProducer(
                cluster.bootstrap, transactional_id=name, security=cluster.security
            )
            producers.enter_context(producer).init_transactions()
            producer.begin()
            for key, value in changes.items():
                producer.send(PROFILES[0], value, key)
            producer.flush()
            return producer

        end = TransactionalProducer.commit if commits else TransactionalProducer.abort
        with contextlib.ExitStack() as producers:
            first = retry(begin)
            yield
            try:
                end(first)
            except OttlaError:
                retry(lambda: end(begin()))

    def _changes(self) -> Changes:
        keys = self._rng.sample(sorted(self._model.profiles), len(self._model.profiles))
        added = [self._name().encode() for _ in range(2 if keys else PROFILES_KEPT)]
        return {**dict.fromkeys(keys[:2]), **{key: self._value() for key in keys[2:4] + added}}

    def _value(self) -> bytes:
        """A new string in Avro, behind the id of its schema."""
        text = self._name().encode()
        return struct.pack(">xIB", self._model.schemas[PROFILE_SUBJECT][0], 2 * len(text)) + text

    def _change_groups(self) -> None:
        """The oldest groups are left to expire."""
        offsets, day = self._model.offsets, self._cluster.day
        group, offset = self._name(), self._rng.randrange(1 << 40)

        def delete(name: str) -> None:
            try:
                self._cluster.admin.delete_groups([name])
            except ProtocolError as error:
                if error.code is not ErrorCode.GROUP_ID_NOT_FOUND:
                    raise

        if len(offsets) >= GROUPS_KEPT:
            newest, _ = offsets.popitem()
            retry(lambda: delete(newest))
        retry(lambda: self._cluster.admin.set_offsets(group, {PROFILES: offset}))
        offsets[group] = (offset, day)

    def _change_subjects(self) -> None:
        schemas = self._model.schemas
        if len(schemas) >= SUBJECTS_KEPT:
            subject = self._rng.choice(sorted(schemas.keys() - {PROFILE_SUBJECT}))
            retry(lambda: self._delete(f"/subjects/{subject}"))
            retry(lambda: self._delete(f"/subjects/{subject}?permanent=true"))
            del schemas[subject]
        name = self._name()
        self._register(name, {"type": "fixed", "name": name.replace("-", "_"), "size": 1})

    def _register(self, subject: str, schema: object) -> None:
        text, path = json.dumps(schema, separators=(",", ":")), f"/subjects/{subject}/versions"
        node = self._rng.choice(self._cluster.running)
        found = retry(lambda: call_registry(self._cluster, node, "POST", path, {"schema": text}))
        self._model.schemas[subject] = (found["id"], text)
        self._model.schema_ids.append(found["id"])

    def _delete(self, path: str) -> None:
        try:
            call_registry(self._cluster, self._cluster.running[0], "DELETE", path)
        except HTTPError as error:
            if error.code != 404:
                raise

    def _name(self) -> str:
        return f"{VISITOR_PREFIX}{next(self._numbers)}"
