"""Finds isolated brokers, for `ottla doctor`, `ottla status` and `ottla broker serve-reads`.

A broker is *isolated* if it runs but is cut off from the rest of its cluster. It closes the
connections of ordinary clients, and the other brokers do not list it. This module therefore asks
such a broker directly for its isolation status.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from ottla.client.administration.isolation import connected
from ottla.client.connections.cluster import parse_bootstrap
from ottla.client.connections.connection import Address
from ottla.client.errors import DeadlineError
from ottla.client.model import BrokerDescription
from ottla.client.options import ClientOptions
from ottla.client.security import Security
from ottla.core.errors import OttlaError
from ottla.core.health.problems import Problem, ProblemKind, ReportedProblem
from ottla.core.health.standing import IsolationStatus
from ottla.core.health.steps import Action, manual_step, steps_as_json, steps_from_json
from ottla.protocol.api import ApiKey
from ottla.protocol.messages.metadata_request import MetadataRequest
from ottla.protocol.messages.metadata_response import MetadataResponse

SECONDS_MAX: Final = 3.0
"""The time-out of a request for a broker's isolation status."""


@dataclass(frozen=True, slots=True)
class Isolation:
    """What an isolated broker reports: its problem, and the other brokers that it knows."""

    problem: ReportedProblem
    others: Sequence[BrokerDescription]
    """The brokers to which the isolated broker sends its clients."""


def read_isolation_report(address: str, security: Security | None) -> Isolation | None:
    """Return what the isolated broker at `address` reports.

    Returns None if the broker is not isolated, does not respond, or refuses this user.
    """
    (parsed,) = parse_bootstrap(address)
    options = ClientOptions.make(SECONDS_MAX, security=security)
    try:
        with connected(parsed, options) as (connection, status):
            if not status.cause:
                return None
            metadata = connection.request(ApiKey.METADATA, MetadataRequest([]), MetadataResponse)
        steps = steps_from_json(steps_as_json(status.steps))  # the round trip validates the steps
    except OttlaError, ValueError, KeyError:
        return None
    reported = Problem(ProblemKind.BROKER_ISOLATED, status.cause, status.remedy, steps)
    problem = ReportedProblem.from_json(f"node {status.broker_id}", reported.as_json())
    others = [
        BrokerDescription(broker.node_id, broker.host, broker.port, broker.rack)
        for broker in metadata.brokers
        if broker.node_id != status.broker_id
    ]
    return Isolation(problem, others)


def isolated_among_fenced(addresses: Iterable[str], security: Security | None) -> list[Isolation]:
    """Return the isolated brokers among `addresses`, which another broker reports as fenced."""
    isolated = isolated_among(addresses, security)
    repair = manual_step(
        Action.REPAIR_NETWORK,
        "repair the network between this broker and the other nodes; it needs no restart",
    )
    return [
        replace(isolation, problem=isolation.problem.with_steps(repair)) for isolation in isolated
    ]


def check_others_are_down(address: str, bootstrap: str, security: Security | None) -> None:
    """Raise OttlaError if another broker reports that a controller still confirms its membership.

    The isolated broker at `address` cannot tell whether the other nodes are down or only
    unreachable. This client may reach both sides of the network fault, so it asks the other
    brokers.
    """
    isolation = read_isolation_report(address, security)
    others = {*map(str, parse_bootstrap(bootstrap))} - {address}
    others |= (
        {str(Address(broker.host, broker.port)) for broker in isolation.others}
        if isolation
        else set()
    )
    with ThreadPoolExecutor() as pool:
        statuses = pool.map(partial(_read_isolation_status, security=security), sorted(others))
        confirmed = [
            status.broker_id for status in statuses if status is not None and status.is_confirmed
        ]
    if confirmed:
        raise OttlaError(
            f"broker {confirmed[0]} and a controller still run, so the broker at {address} is only "
            f"cut off and its data may be old; read from broker {confirmed[0]}, and repair the "
            "network"
        )


def _read_isolation_status(address: str, security: Security | None) -> IsolationStatus | None:
    (parsed,) = parse_bootstrap(address)
    options = ClientOptions.make(SECONDS_MAX, security=security)
    with contextlib.suppress(OttlaError), connected(parsed, options) as (_, status):
        return status
    return None


@contextlib.contextmanager
def explaining_isolation(bootstrap: str, security: Security | None) -> Iterator[None]:
    """Replace a DeadlineError with its cause, if a broker in `bootstrap` is isolated."""
    try:
        yield
    except DeadlineError as error:
        if isolated := isolated_among(map(str, parse_bootstrap(bootstrap)), security):
            raise OttlaError(
                f"{isolated[0].problem.cause}; {isolated[0].problem.remedy}"
            ) from error
        raise


def isolated_among(addresses: Iterable[str], security: Security | None) -> list[Isolation]:
    """Return what the isolated brokers among `addresses` report."""
    with ThreadPoolExecutor() as pool:
        return [
            *filter(None, pool.map(partial(read_isolation_report, security=security), addresses))
        ]
