"""The check of `ottla doctor` on brokers whose clients are super users without a login.

That is a problem if it is left over from the manual's steps for a lost password. It is only a hint
if it may be intended, as for the plaintext inter-broker listener of converted Kafka settings. This
module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from ottla.core.configs.config_spec import split_list
from ottla.core.health.steps import Action, manual_step
from ottla.tools.local.diagnosis.facts import ClusterFacts
from ottla.tools.local.findings import Finding, FindingKind
from ottla.tools.local.reachability import host_of, is_loopback


def anonymous_super_user_findings(facts: ClusterFacts, *, is_leftover: bool) -> Iterator[Finding]:
    """Report the brokers on which the setting is a leftover, or those on which it is not."""
    guarded = {i: s for i, s in facts.settings.items() if s.get("authorizer.class.name")}
    if not any(_listeners(settings, is_plaintext=False) for settings in guarded.values()):
        return  # the cluster has no logins
    trusting = {i: settings for i, settings in guarded.items() if _trusts_anonymous(settings)}
    for broker_id, settings in sorted(trusting.items()):
        listeners = ", ".join(_listeners(settings, is_plaintext=True))
        if listeners and is_leftover == (trusting != guarded or _has_rescue_listener(settings)):
            text = "remove User:ANONYMOUS from its super.users, and remove that listener"
            if not is_leftover:
                text = f"unless clients need it, {text}"
            yield Finding.with_steps(
                FindingKind.ANONYMOUS_SUPER_USER,
                f"everyone who reaches {listeners} of broker {broker_id} controls the cluster "
                "without a login, because User:ANONYMOUS is a super user there",
                manual_step(Action.CHANGE_SETTINGS, text, node_ids=[broker_id]),
                manual_step(Action.RESTART_NODE, "restart the broker", node_ids=[broker_id]),
            )


def _trusts_anonymous(settings: Mapping[str, str]) -> bool:
    return "User:ANONYMOUS" in map(str.strip, settings.get("super.users", "").split(";"))


def _mapped_protocols(settings: Mapping[str, str]) -> dict[str, str]:
    entries = split_list(settings.get("listener.security.protocol.map", "").upper())
    return {name: protocol for name, _, protocol in (entry.partition(":") for entry in entries)}


def _listeners(settings: Mapping[str, str], *, is_plaintext: bool) -> list[str]:
    """Return a broker's listeners with the protocol PLAINTEXT, or all its other listeners."""
    protocols = _mapped_protocols(settings)
    names = {
        listener: listener.partition("://")[0].upper()
        for listener in split_list(settings.get("listeners", ""))
    }
    return [
        listener
        for listener, name in names.items()
        if (protocols.get(name, name) == "PLAINTEXT") == is_plaintext
    ]


def _has_rescue_listener(settings: Mapping[str, str]) -> bool:
    """Return whether a broker that serves other machines has the manual's temporary listener.

    Converted Kafka settings differ in that they map each listener to its protocol.
    """

    def is_local(listener: str) -> bool:
        return is_loopback(host_of(listener.partition("://")[2]))

    return (
        not _mapped_protocols(settings)
        and all(map(is_local, _listeners(settings, is_plaintext=True)))
        and not all(map(is_local, _listeners(settings, is_plaintext=False)))
    )
