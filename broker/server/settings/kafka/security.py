"""Converts Kafka's settings for certificates, SASL, users and the authorizer to Ottla's.

If Ottla cannot provide a protection that the Kafka configuration has, the setting is not dropped
silently. It is recorded as a *problem*, which the user must resolve before a node may start.

`draft` is the conversion in progress. `draft.refuse` records a problem, and `draft.drop` removes a
setting and records why.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from broker.api.security.sasl.settings import MECHANISMS
from broker.api.security.settings import STANDARD_AUTHORIZER
from broker.ports.addresses import ListenerAddress
from broker.server.settings.kafka.draft import ConversionDraft
from broker.server.settings.kafka.variables import CHECK_REVOCATION_OPTION
from ottla.core.text.properties import jaas_options
from storage.process.setting_fields import LISTENER_PREFIX

_MECHANISMS_SETTING: Final = "sasl.enabled.mechanisms"
_REAUTH_SETTING: Final = "connections.max.reauth.ms"
_ACL_AUTHORIZERS: Final = (
    STANDARD_AUTHORIZER,
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
)
_PLUGIN_SETTING_PATTERN: Final = re.compile(
    r"(listener\.name\..*)?(principal\.builder\.class|sasl\.server\.callback\.handler\.class"
    r"|sasl\.oauthbearer\.jwt\.validator\.class|ssl\.engine\.factory\.class)"
    r"|.*\.policy\.class\.name|client\.quota\.callback\.class|security\.providers"
)
"""Matches the settings that name Java classes which decide who may do what."""
_BUILT_IN_JAVA_CLASS_PATTERN: Final = re.compile(
    r"org\.apache\.kafka\.[\w.]+\.(Default\w+|BrokerJwtValidator"
    r"|(OAuthBearerValidator|PlainServer|ScramServer)CallbackHandler)|"
)
"""Matches the Java classes whose behaviour Ottla has built in."""
_UNSUPPORTED_LIMIT_PATTERN: Final = re.compile(
    r"(listener\.name\.\w+\.)?max\.connection\.creation\.rate|listener\.name\.\w+\.max\.connections"
    r"|quota\.(producer|consumer)\.default|max\.decompressed\.message\.bytes"
)
_STORE_TYPES: Final = ("JKS", "PKCS12", "PEM")
_STORE_PASSWORD_SETTINGS: Final = ("ssl.keystore.password", "ssl.truststore.password")
_JAAS_ENTRY_PATTERN: Final = re.compile(r"""(?:"(?:\\.|[^"\\])*"|'[^']*'|[^;])++""")
_VALUES_MEANING_UNLIMITED: Final = ("", "2147483639", str(2**31 - 1), str(2**63 - 1))
"""The values of a limit that mean that there is no limit."""


def convert_security(draft: ConversionDraft, clients: list[ListenerAddress]) -> None:
    """Convert the security settings. `clients` are the listeners that remain in Ottla."""
    with_tls = [listener for listener in clients if listener.uses_tls]
    with_sasl = [listener for listener in clients if listener.uses_sasl]
    for listener in with_tls:
        _convert_key_and_trust_stores(draft, listener)
    passwords = {
        name for listener in with_tls for name in _store_password_setting_names(draft, listener)
    }
    for listener in with_sasl:
        _check_mechanisms(draft, listener)
        _convert_reauthentication(draft, listener)
    _convert_users(draft, with_sasl)
    _convert_authorizer(draft)
    for name, value in list(draft.values.items()):
        if name.endswith(_MECHANISMS_SETTING):
            offered = (
                mechanism
                for mechanism in map(str.upper, draft.items(name))
                if mechanism in MECHANISMS
            )
            draft.values[name] = ",".join(offered)
        elif name.endswith("ssl.key.password") and not with_tls:
            draft.drop(name, "no listener of clients uses TLS")
        elif name.endswith(_STORE_PASSWORD_SETTINGS) and name not in passwords:
            draft.drop(name, "no listener of clients reads that store")
        elif _PLUGIN_SETTING_PATTERN.fullmatch(name) and _BUILT_IN_JAVA_CLASS_PATTERN.fullmatch(
            value
        ):
            draft.drop(name, "Ottla has this behaviour built in")
        elif _PLUGIN_SETTING_PATTERN.fullmatch(name):
            _report_unsupported(draft, name, "Ottla loads no classes of Java")
        elif name == CHECK_REVOCATION_OPTION and not draft.values.get("ssl.crl.location"):
            _report_unsupported(
                draft, name, "Ottla needs the revoked certificates in ssl.crl.location"
            )
        elif name == "cordoned.log.dirs" and value:
            _report_unsupported(
                draft, name, "Ottla has it only at run time, with 'ottla config set'"
            )
        elif _UNSUPPORTED_LIMIT_PATTERN.fullmatch(name) and value not in _VALUES_MEANING_UNLIMITED:
            _report_unsupported(draft, name, "Ottla does not have this limit")


def _report_unsupported(draft: ConversionDraft, name: str, reason: str) -> None:
    del draft.values[name]
    draft.refuse(f"{name}: {reason}; remove the setting if you accept a cluster without it")


def _listener_setting_prefix(listener: ListenerAddress) -> str:
    return f"{LISTENER_PREFIX}{listener.name.lower()}."


def _effective_setting_name(draft: ConversionDraft, listener: ListenerAddress, name: str) -> str:
    """Return the name of the listener's own setting if it exists, or else `name`."""
    own_name = _listener_setting_prefix(listener) + name
    return own_name if own_name in draft.values else name


def _convert_key_and_trust_stores(draft: ConversionDraft, listener: ListenerAddress) -> None:
    _convert_store(draft, listener, "ssl.keystore", "ssl.certificate.location", "ssl.key.location")
    client_auth = _effective_setting_name(draft, listener, "ssl.client.auth")
    if listener.uses_sasl:  # As in Kafka, a SASL listener ignores the node-wide ssl.client.auth.
        client_auth = _listener_setting_prefix(listener) + "ssl.client.auth"
    if draft.values.get(client_auth, "none").lower() != "none":
        _convert_store(draft, listener, "ssl.truststore", "ssl.ca.location")


def _convert_store(
    draft: ConversionDraft, listener: ListenerAddress, store: str, *files: str
) -> None:
    """Point the settings in `files` at Kafka's key store or trust store.

    If the listener has its own store, the per-listener settings are set. Falling back to the
    node-wide files could make the listener trust more certificates than it does in Kafka.
    """
    values, prefix = draft.values, _listener_setting_prefix(listener)
    has_own = any(
        f"{prefix}{store}.{part}" in values for part in ("location", "key", "certificates")
    )
    scope = prefix if has_own else ""
    if all(values.get(prefix + name) or values.get(scope + name) for name in files):
        return
    location = values.get(f"{scope}{store}.location")
    kind = values.get(_effective_setting_name(draft, listener, f"{store}.type")) or "JKS"
    if location and kind.upper() in _STORE_TYPES:
        for name in files:
            values[scope + name] = values.get(scope + name) or location
    else:
        draft.refuse(
            f"{scope}{store}: Ottla needs a file of JKS, PKCS12 or PEM; set "
            f"{' and '.join(scope + name for name in files)} to such a file",
            *files,
        )


def _store_password_setting_names(
    draft: ConversionDraft, listener: ListenerAddress
) -> Iterator[str]:
    """Yield the names of the password settings for the stores that the listener reads."""
    for store, ottla_name in (("ssl.keystore", "ssl.certificate"), ("ssl.truststore", "ssl.ca")):
        file = draft.values.get(_effective_setting_name(draft, listener, f"{ottla_name}.location"))
        location = draft.values.get(
            _effective_setting_name(draft, listener, f"{store}.location"), file
        )
        if file and file == location:
            yield _effective_setting_name(draft, listener, f"{store}.password")


def _mechanisms(draft: ConversionDraft, listener: ListenerAddress) -> list[str]:
    """Return the listener's SASL mechanisms. Kafka's default is Kerberos."""
    return [
        mechanism.upper()
        for mechanism in draft.items(_effective_setting_name(draft, listener, _MECHANISMS_SETTING))
    ] or ["GSSAPI"]


def _check_mechanisms(draft: ConversionDraft, listener: ListenerAddress) -> None:
    mechanisms = _mechanisms(draft, listener)
    lacking = [mechanism for mechanism in mechanisms if mechanism not in MECHANISMS]
    sentence = f"listener {listener.name} offers {', '.join(lacking)}, which Ottla does not have"
    if lacking == mechanisms:
        name = _effective_setting_name(draft, listener, _MECHANISMS_SETTING)
        draft.refuse(
            f"{sentence}; set {name} to some of {', '.join(MECHANISMS)}", _MECHANISMS_SETTING
        )
    elif lacking:
        draft.notes.append(f"{sentence}; its clients need one of the other mechanisms")


def _convert_reauthentication(draft: ConversionDraft, listener: ListenerAddress) -> None:
    """Replace the reauthentication times of a listener's mechanisms by the shortest of them.

    Ottla has one time for all mechanisms of a listener. A time of 0 means never.
    """
    names = [
        f"{_listener_setting_prefix(listener)}{mechanism.lower()}.{_REAUTH_SETTING}"
        for mechanism in MECHANISMS
    ]
    names = [name for name in names if draft.number(name, 0) > 0]
    if names:
        times_ms = [
            draft.number(name, 0)
            for name in (*names, _effective_setting_name(draft, listener, _REAUTH_SETTING))
        ]
        draft.values[_listener_setting_prefix(listener) + _REAUTH_SETTING] = str(
            min(time_ms for time_ms in times_ms if time_ms > 0)
        )
    for name in names:
        del draft.values[name]


def _convert_users(draft: ConversionDraft, with_sasl: list[ListenerAddress]) -> None:
    """Collect the users from the JAAS texts of SASL/PLAIN, or from the Bitnami image's variables
    KAFKA_CLIENT_USERS and KAFKA_CLIENT_PASSWORDS.
    """
    names = re.findall(r"[^,;\s]+", draft.values.pop("client.users", ""))
    passwords = re.findall(r"[^,;\s]+", draft.values.pop("client.passwords", ""))
    by_listener = {
        listener.name: _jaas_users(draft, listener) or dict(zip(names, passwords, strict=False))
        for listener in with_sasl
        if any(name.startswith(("PLAIN", "SCRAM")) for name in _mechanisms(draft, listener))
    }
    if not by_listener:
        return
    if len(names) != len(passwords):
        draft.refuse("KAFKA_CLIENT_PASSWORDS needs one password for each of KAFKA_CLIENT_USERS")
    first, *others = by_listener.values()
    if any(users != first for users in others):
        draft.refuse(
            f"the listeners {', '.join(by_listener)} have different users, but Ottla's users can "
            "log in on every listener with SASL; name the same users in each sasl.jaas.config, or "
            "remove those settings and create the users with 'ottla user add'"
        )
    elif first:
        draft.users = first
    else:
        draft.notes.append(
            "users in a JAAS file or in Kafka's metadata are not converted; create the first one "
            "with 'ottla-server --add-user', and the others with 'ottla user add'"
        )


def _jaas_users(draft: ConversionDraft, listener: ListenerAddress) -> dict[str, str]:
    """Return the passwords of the listener's PLAIN users, by user.

    The general sasl.jaas.config is the section KafkaServer of a JAAS file, with all modules.
    """
    own_name = f"{_listener_setting_prefix(listener)}plain.sasl.jaas.config"
    name = own_name if own_name in draft.values else "sasl.jaas.config"
    if "PLAIN" not in _mechanisms(draft, listener):
        return {}
    users: dict[str, str] = {}
    for entry in filter(str.strip, _JAAS_ENTRY_PATTERN.findall(draft.values.get(name, ""))):
        with draft.collect_problems():
            module, options = jaas_options(entry)
            if module.endswith("PlainLoginModule"):
                for key, password in options.items():
                    if key.startswith("user_"):
                        users[key.removeprefix("user_")] = password
    if any(not password or "${" in password for password in users.values()):
        draft.refuse(f"{name}: a password is empty or a placeholder; write the password itself")
    return users


def _convert_authorizer(draft: ConversionDraft) -> None:
    name = "authorizer.class.name"
    if not draft.values.get(name):
        return
    if draft.values[name] not in _ACL_AUTHORIZERS:
        draft.refuse(
            f"{name}: Ottla loads no classes of Java; set it to {STANDARD_AUTHORIZER}, and write "
            "the rules with 'ottla acl'"
        )
    draft.values[name] = STANDARD_AUTHORIZER
    if draft.values.get("allow.everyone.if.no.acl.found", "").lower() == "true":
        draft.notes.append(
            "allow.everyone.if.no.acl.found: a new cluster has no access control entries, so "
            "every client may do everything until you copy them"
        )
    elif "allow.everyone.if.no.acl.found" in draft.values:  # Kafka never reads "yes" or 1 as true
        draft.values["allow.everyone.if.no.acl.found"] = "false"
