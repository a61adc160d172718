"""Explains why a client cannot connect to an address, from the address and the kind of failure. The
result is a `Finding` of `ottla doctor`: the problem and the steps that fix it. This module does no
I/O.

A broker tells its clients which address to use (`advertised.listeners`). In a container network, a
broker has one address inside and another outside. If a client receives the address of the other
side, or a port that is not published, it fails only after its first connection has succeeded.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable
from enum import Enum
from typing import NamedTuple

from ottla.core.health.steps import Action, Step, manual_step
from ottla.tools.local.findings import Finding, FindingKind, start_node_step


class DialFailure(Enum):
    """How a connection attempt failed."""

    UNRESOLVED = "the name does not resolve"
    REFUSED = "the machine responds, but the port is closed"
    CLOSED = "the connection was accepted and closed at once"
    REFUSED_CLIENT = "the broker does not accept the client's user, or expects one"
    SILENT = "there is no response, or no route to the address"
    ISOLATED = "the broker reports that it is cut off from its cluster"
    OTHER = "anything else"


class Explanation(NamedTuple):
    """A problem and its remedy."""

    problem: str
    remedy: str


def _unreachable_finding(problem: str, *steps: Step) -> Finding:
    return Finding.with_steps(FindingKind.ADDRESS_UNREACHABLE, problem, *steps)


_USE_OTHER_LISTENER_STEP = manual_step(
    Action.CHANGE_CLIENTS,
    "connect to the listener that is meant for clients where you are (docker-compose.yml has "
    "127.0.0.1:9092 for this machine and broker-1:9092 for containers)",
)
_CHECK_PUBLISHED_PORT_STEP = manual_step(
    Action.INVESTIGATE,
    "a published port must lead to the port of a listener that is bound to 0.0.0.0 inside the "
    "container: compare 'ports' with listeners, and see whether the broker runs; a broker at its "
    "limit of connections or open files closes them too, which --http shows",
)


def explain_advertised(
    broker_id: int, address: str, failure: DialFailure, asked: Iterable[str]
) -> Explanation | None:
    """Return only the problem and the remedy of `advertised_address_finding`, or None."""
    finding = advertised_address_finding(broker_id, address, failure, asked)
    return None if finding is None else Explanation(finding.problem, finding.remedy)


def explain_given(address: str, failure: DialFailure) -> Explanation | None:
    """Return only the problem and the remedy of `bootstrap_address_finding`, or None."""
    finding = bootstrap_address_finding(address, failure)
    return None if finding is None else Explanation(finding.problem, finding.remedy)


def advertised_address_finding(
    broker_id: int, address: str, failure: DialFailure, asked: Iterable[str]
) -> Finding | None:
    """Explain why a broker's advertised address does not work here.

    Returns None if no specific reason is known. `asked` are the addresses that the user gave, to
    which the first connections were made.
    """

    def change(text: str) -> Step:
        return manual_step(Action.CHANGE_SETTINGS, text, node_ids=[broker_id])

    subject = f"broker {broker_id} advertises {address}"
    host = host_of(address)
    asked_hosts = {*map(host_of, asked)}
    match failure:
        case DialFailure.UNRESOLVED:
            advertise = change("set advertised.listeners to a name that clients can resolve")
            return _unreachable_finding(
                f"{subject}, a name that does not resolve here (the name of a container resolves "
                "only in its own network)",
                _USE_OTHER_LISTENER_STEP,
                advertise.only_if("if there is none"),
            )
        case DialFailure.REFUSED | DialFailure.SILENT if is_loopback(host) and not any(
            map(is_loopback, asked_hosts)
        ):
            advertise = change("set advertised.listeners to an address that clients can reach")
            return _unreachable_finding(
                f"{subject}, which works only on the broker's own machine: here it refers to this "
                "machine",
                _USE_OTHER_LISTENER_STEP,
                advertise.only_if("if there is none"),
            )
        case DialFailure.SILENT if _is_private(host) and host not in asked_hosts:
            advertise = change(
                "give the broker a separate listener for outside clients, and advertise the "
                "machine's name there: advertised.listeners=INSIDE://broker-1:9092,"
                "OUTSIDE://machine.example:9094"
            )
            return _unreachable_finding(
                f"{subject}, an address of a private network that cannot be reached from here; it "
                "may be inside a container's network",
                start_node_step("broker", [broker_id]),
                advertise.only_if("if it runs"),
            )
        case DialFailure.REFUSED:
            publish = change("publish the port under the advertised number")
            return _unreachable_finding(
                f"{subject}, where the port is closed",
                start_node_step("broker", [broker_id]),
                publish.only_if("if it runs in a container"),
            )
        case DialFailure.CLOSED:
            return _unreachable_finding(
                f"{subject}, where connections are closed at once", _CHECK_PUBLISHED_PORT_STEP
            )
    return None


def bootstrap_address_finding(address: str, failure: DialFailure) -> Finding | None:
    """Explain why an address from the user does not work. Returns None if no reason is known."""
    match failure:
        case DialFailure.UNRESOLVED:
            correct = manual_step(
                Action.CHANGE_CLIENTS,
                "correct it; names of containers resolve only in their own network, where "
                "'docker run --network ottla_default …' starts a container",
            )
            return _unreachable_finding(f"{address} is a name that does not resolve here", correct)
        case DialFailure.CLOSED:
            read_log = manual_step(
                Action.INVESTIGATE,
                "the broker's log shows whether it needs or refuses a client certificate "
                "(--tls-cert)",
            )
            return _unreachable_finding(
                f"{address} closes connections at once",
                manual_step(Action.CHANGE_CLIENTS, "if the port uses TLS, add --tls-ca"),
                read_log.only_if("if you did"),
                _CHECK_PUBLISHED_PORT_STEP.only_if("if it uses none"),
            )
    return None


def host_of(address: str) -> str:
    return address.rpartition(":")[0].strip("[]")


def is_loopback(host: str) -> bool:
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


def _is_private(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_private
    except ValueError:
        return False
