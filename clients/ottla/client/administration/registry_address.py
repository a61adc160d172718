"""Finds the schema registry of a cluster from a bootstrap address."""

from __future__ import annotations

import random
from dataclasses import dataclass

from ottla.client.administration.calls import send_call
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import ConnectionLostError, UnsupportedApiError
from ottla.core.errors import ErrorWithAdvice, ProtocolError
from ottla.protocol.calls import table
from ottla.protocol.calls.call import NoArguments
from ottla.protocol.extensions.registry_address import usable_url


class NoRegistryError(ErrorWithAdvice):
    """The brokers respond, but none has a schema registry that this client can use."""


@dataclass(frozen=True, slots=True)
class RegistryAddress:
    url: str
    """The registry's URL, without a slash at its end."""
    needs_login: bool
    """Whether the client must send its password or token to the registry.

    If so, the URL uses TLS or is a loopback address.
    """


def find_registry(cluster: Cluster) -> RegistryAddress:
    """Return the registry of a random broker that responds.

    The request needs no permission. Raises NoRegistryError if no broker offers a usable registry.
    """

    def attempt() -> RegistryAddress | str:
        cluster.metadata([])
        reason = None
        connection_error = ConnectionLostError("no broker is in the cluster at the moment")
        for node_id in random.sample(sorted(cluster.brokers), len(cluster.brokers)):
            try:
                result = _fetch_registry_address(cluster, node_id)
            except ConnectionLostError as error:
                connection_error = error
                continue
            if isinstance(result, RegistryAddress):
                return result
            reason = result
        if reason is None:
            raise connection_error
        return reason

    result = cluster.retry("finding the schema registry", attempt)
    # A string is the reason why the brokers offer no registry.
    if isinstance(result, str):
        problem = f"the cluster offers no schema registry: {result}"
        advice = "to use another registry, set OTTLA_SCHEMA_REGISTRY to its URL"
        raise NoRegistryError(f"{problem}; {advice}", problem=problem)
    return result


def _fetch_registry_address(cluster: Cluster, node_id: int) -> RegistryAddress | str:
    """Return the address of one broker's registry, or why it has none."""
    try:
        offer = send_call(cluster.connection(node_id), table.REGISTRY_ADDRESS, NoArguments())
    except UnsupportedApiError:
        return "its brokers are not Ottla 0.3 or later"
    except ProtocolError as error:
        return f"broker {node_id}: {error.message}"
    host = cluster.brokers[node_id].host
    if url := usable_url(offer.urls, host, needs_login=offer.needs_login):
        return RegistryAddress(url, offer.needs_login)
    return (
        f"broker {node_id} at {host} serves it at {','.join(offer.urls)}, which is only for its "
        "own machine; change its http.listener, or set its http.advertised.url"
    )
