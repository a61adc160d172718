"""Checks a decoded request against the ACLs before its handler runs.

The dispatcher (dispatch.py) calls this module. A request may be authorized only in part, for
example for some of its topics. A *right* is a permission that ACLs grant.
"""

from __future__ import annotations

from collections.abc import Awaitable

from broker.api.handlers.spec import CloseConnection, Reply, RequestContext, Response
from broker.api.network.exchange import Exchange, Route
from broker.api.network.needs import is_call_without_controller
from broker.api.network.refusals import add_refusals_to_response, error_response
from broker.api.security.authorizer import Authorizer
from broker.api.security.forwarded import metadata_wait_ms
from broker.api.security.permissions import is_fully_authorized, split_by_permission
from ottla.core.identifiers import Uuid
from ottla.protocol.message import Message
from storage.process.slicing import register_check_after_pauses
lazy from broker.api.audit.audit import Audit
lazy from broker.api.handlers.services import BrokerServices


class AccessControl:
    """Passes only the permitted part of a request to its handler.

    It counts and audits the refused parts, and adds their errors to the response.
    """

    def __init__(self, services: BrokerServices, audit: Audit | None) -> None:
        self._services = services
        self._errors = services.errors
        self._audit = audit

    def is_permitted(self, route: Route, request: Message) -> bool:
        """Return whether the client has all rights that the handler declares for this request."""
        authorizer, checks = self._services.authorizer, route.api_entry.access_checks[route.version]
        return is_fully_authorized(authorizer, route.session, checks, request, self._topic_name)

    def handle_forwarded(
        self, authorizer: Authorizer, exchange: Exchange, context: RequestContext
    ) -> Reply[Response]:
        """Authorize and handle a request that will be forwarded to the controller.

        The broker first waits until its metadata has caught up with the controller's, so that
        current ACLs apply. A request that is refused as a whole needs no controller, and does not
        wait.
        """
        access, version = exchange.route.api_entry.spec.access, exchange.route.version
        permitted_part, _ = split_by_permission(
            authorizer, context.session, access, exchange.request, version, self._topic_name
        )
        if permitted_part is None or is_call_without_controller(context.api_key, exchange.request):
            return self.handle_permitted(self._services, exchange, context)

        async def when_current() -> Response:
            await self._services.controller.catch_up.wait(metadata_wait_ms(exchange.request))
            reply = self.handle_permitted(self._services, exchange, context)
            return await reply if isinstance(reply, Awaitable) else reply

        return when_current()

    def handle_permitted(
        self, services: BrokerServices, exchange: Exchange, context: RequestContext
    ) -> Reply[Response]:
        """Pass the permitted part of a request to the handler, and add refusals for the rest."""
        spec, version = exchange.route.api_entry.spec, exchange.route.version
        authorizer = services.authorizer
        request, refused = split_by_permission(
            authorizer, context.session, spec.access, exchange.request, version, self._topic_name
        )
        # Run the handler before building the refusals. For a Produce with acks=0, a refusal closes
        # the connection, but the permitted records must still be appended.
        reply = None if request is None else spec.handle(services, context, request)
        if not refused:
            return reply
        refusals = []
        for part, code in refused:
            self._errors.note(spec.api_key, code)
            context.session.errors += 1
            exchange.is_error_counted = True
            if self._audit is not None:
                self._audit.note_refused(self._services, context, spec, part, code)
            refusals.append(error_response(spec, part, version, code, None))
        if request is None:
            first, *others = refusals
            return add_refusals_to_response(first, others)
        return add_refusals_to_response(reply, refusals)

    def _topic_name(self, topic_id: Uuid) -> str | None:
        """Return the name of a topic id, or None if the id is unknown."""
        topic = self._services.metadata.state.topics.get(topic_id)
        if topic is None:
            # A long request pauses to let other tasks run, and the topic may be created meanwhile.
            register_check_after_pauses(self._check_topics_still_unknown, topic_id)
            return None
        return topic.name

    def _check_topics_still_unknown(self, topic_ids: set[Uuid]) -> None:
        """Raise CloseConnection if a topic that was unknown during authorization exists now.

        The client's rights to that topic have not been checked (SAFETY.md, rule 26).
        """
        if not self._services.metadata.state.topics.keys().isdisjoint(topic_ids):
            raise CloseConnection("a topic was created while a request for it was served")
