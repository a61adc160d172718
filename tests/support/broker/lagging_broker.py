"""A broker whose metadata can be behind, for tests of the rights that requests need."""

from __future__ import annotations

from collections.abc import Callable
from types import SimpleNamespace
from typing import Any, cast

from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataDelta
from controller.metadata.state import AclAdded, AclRemoved
from ottla.core.security.acls import Acl
from ottla.protocol.api import ApiKey, api_spec
from ottla.protocol.entities import EntityType, paths, values
from storage.process.slicing import run_steps_without_pausing
from tests.support.broker.dispatched import ask
from tests.support.broker.fake_broker import FakeBroker
from tests.support.broker.willing_broker import TOPIC, Part, make_willing
from tests.support.security.required_rights import SHARE_OPENING, Case

CLIENT = "User:client"
NOT_THE_CLIENTS_CHANGE = {"allocate_producer_ids"}


class Broker:
    """A broker whose copy of the topic and of the entries a test controls."""

    def __init__(self, acls: list[Acl]) -> None:
        self.fake_broker = FakeBroker()
        self._forwarded: list[str] = []
        self.changed = make_willing(self.fake_broker, self._forwarded)
        self.topic = self.fake_broker.state.topic_named(TOPIC)
        self.controller: Any = self.fake_broker.services.controller
        self._listeners: list[Callable[[MetadataDelta], None]] = []
        self._cache = SimpleNamespace(
            state=SimpleNamespace(acls=acls, accounts={}), subscribe=self._listeners.append
        )
        self.fake_broker.services.authorizer = AclAuthorizer(cast(Any, self._cache))

    def forget_topic(self) -> None:
        """The replica stays open, as it does for a moment after a deletion."""
        self.fake_broker.state.topics.clear()
        self.fake_broker.state.topic_ids.clear()

    def learn_topic(self) -> None:
        self.fake_broker.state.topics[self.topic.topic_id] = self.topic
        self.fake_broker.state.topic_ids[TOPIC] = self.topic.topic_id

    def learn_acls(self, acls: list[Acl]) -> None:
        before, self._cache.state.acls = self._cache.state.acls, acls
        delta = MetadataDelta(acls=[*map(AclRemoved, before), *map(AclAdded, acls)])
        for listener in self._listeners:
            run_steps_without_pausing(listener(delta))

    def on_catch_up(self, happens: Callable[[], None]) -> None:
        self.controller.catch_up = Part([], reads={"wait": lambda timeout_ms: happens()})

    def forwarded(self) -> set[str]:
        """The changes that the controller was asked for."""
        return set(self._forwarded) - NOT_THE_CLIENTS_CHANGE

    def send(self, case: Case, *, by_id: bool = False) -> Any:
        message = case.message(self.topic.topic_id)
        if by_id:
            for path in id_paths(case):
                for holder in values(message, path[:-1]):
                    cast(Any, holder).topic_id = self.topic.topic_id
                    if case.key in (ApiKey.DELETE_TOPICS, ApiKey.METADATA):
                        cast(Any, holder).name = None
        session = Session("c-1", "CLIENTS", "127.0.0.1")
        session.authenticate(CLIENT, "PLAIN", None, groups=frozenset({"team"}))
        if case.in_share_session:
            ask(self.fake_broker.services, *SHARE_OPENING, session=session)
        return ask(self.fake_broker.services, case.key, case.version, message, session=session)


def id_paths(case: Case) -> list[tuple[str, ...]]:
    found = paths(api_spec(case.key).request_type, case.version)
    return [path for kind, path in found if kind is EntityType.TOPIC_ID]
