"""A simulated broker with a copy of the metadata, and with a user whose rights are checked."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable
from types import SimpleNamespace
from typing import Any, Final

from broker.api.handlers import handlers
from broker.api.network.dispatch import Dispatcher
from broker.api.security.authorizer import AclAuthorizer
from broker.api.security.session import Session
from broker.control.metadata_cache import MetadataCache
from broker.node.recovery.copy_writer import MetadataCopyWriter
from broker.node.recovery.returning_logs import rename_logs_on_first_metadata
from ottla.core.errors import ProtocolError
from storage.manager.manager import LogManager
from tests.simulation.broker_node import BrokerNode

READER: Final = "User:reader"
FROM_READER: Final = "request of the reader"
"""The kind of a call whose content is an encoded request with its header."""


class MistakeNode(BrokerNode):
    """The copy is wired as in broker/node/roles/broker.py, but a clean stop does not write it."""

    def new_cache(self, logs: LogManager) -> MetadataCache:
        cache = MetadataCache()
        self._copies = MetadataCopyWriter(self.disk, cache, self.process)
        self._copies.open(logs.directories)
        cache.controller_epoch = self._copies.controller_epoch_min
        rename_logs_on_first_metadata(self.disk, logs.directories, cache, self.broker_id)
        return cache

    def add_services(self, tasks: asyncio.TaskGroup) -> None:
        tasks.create_task(self._copies.run())

    async def serve(self, kind: str, request: Any) -> Any:
        if kind != FROM_READER or not self.serving:
            return await super().serve(kind, request)
        own = {"authorizer": AclAuthorizer(self.cache), "controller": self.client}
        services: Any = SimpleNamespace(**vars(self._services) | own)
        session = Session("reader", "PLAINTEXT", "127.0.0.1")
        session.principal = READER
        dispatcher = Dispatcher(handlers(telemetry=False), services)
        response = dispatcher.dispatch(session, memoryview(request), 0, len(request)).reply
        assert not dispatcher.unexpected_errors
        try:
            return await response if isinstance(response, Awaitable) else response
        except ProtocolError as error:
            return error.code
