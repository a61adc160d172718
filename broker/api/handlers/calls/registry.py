"""Serves the admin request for the address of this broker's schema registry. It needs no right."""

from __future__ import annotations

from broker.api.handlers.calls.serving import CallContext, CallHandler
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.calls.lookups import RegistryOffer
from ottla.protocol.extensions.registry_address import LOGIN, URLS


async def address(context: CallContext, arguments: NoArguments) -> RegistryOffer:
    """Return the registry's address. Raises INVALID_CONFIG if this broker serves no registry."""
    entries = context.services.registry_address()
    urls = tuple(filter(None, entries.get(URLS, "").split(",")))
    return RegistryOffer(urls, needs_login=entries.get(LOGIN) == "true")


HANDLERS = (CallHandler(table.REGISTRY_ADDRESS, address),)
