"""Derives Kafka's properties from the environment variables that Kafka's container images read.

apache/kafka, cp-kafka and wurstmeister/kafka read KAFKA_NAME, where `_` is a dot, `__` an
underscore and `___` a hyphen. Bitnami's image reads KAFKA_CFG_NAME, some names also without CFG,
and has defaults and variables of its own. All write the values into a properties file, so a
backslash continues a line or begins an escape.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from broker.settings.loading import strip_quotes
from ottla.core.text.properties import property_value
from storage.process.setting_fields import LISTENER_PREFIX

SINGLE_BROKER_DEFAULTS: Final = {
    "offsets.topic.replication.factor": "1",
    "transaction.state.log.replication.factor": "1",
    "transaction.state.log.min.isr": "1",
}
"""The values in the example file of Kafka's distribution, which images use as their default."""
CHECK_REVOCATION_OPTION: Final = "com.sun.net.ssl.checkRevocation"
"""An option of the JVM, which is passed on as a property."""
WHOLE_FILE_VARIABLE: Final = "KAFKA_CFG"
"""A variable whose lines are properties.

An image that copies the variable into its properties file applies all lines but the first.
"""

_NON_PROPERTY_VARIABLE_PATTERN: Final = re.compile(
    r"KAFKA_((\w+_)?OPTS|(JMX|LOG4J|TOOLS_LOG4J)_\w+|VERSION|HOME|DEBUG|LOG|LOG_LEVEL|ENABLE_KRAFT"
    r"|CREATE_TOPICS(_SEPARATOR)?|(\w+_)?(SERVICE_HOST|SERVICE_PORT\w*|PORT_\d+_(TCP|UDP)\w*))"
)
"""Matches the variables that are not properties: options of the JVM and of scripts, and those that
Kubernetes adds for a Service named kafka.
"""
_BITNAMI_VARIABLE_PATTERN: Final = re.compile(
    r"KAFKA_(CFG_(PROCESS_ROLES|ZOOKEEPER_CONNECT|NODE_ID|(ADVERTISED_)?LISTENERS)"
    r"|TLS_TYPE|TLS_CLIENT_AUTH|CERTIFICATE_PASSWORD|CLIENT_USERS)"
)
SAFETY_PROPERTY_PATTERN: Final = re.compile(
    r"retention\.(ms|minutes|hours|bytes)|cleanup\.policy|unclean|super\.users|allow\.everyone"
    r"|ssl\.client\.auth|replication\.factor|min\.isr"
)
"""Matches the properties whose wrong value could lose records or weaken access control."""
_BITNAMI_DUAL_PREFIX_SETTINGS: Final = frozenset(
    {
        "log.retention.hours",
        "log.retention.bytes",
        "default.replication.factor",
        *SINGLE_BROKER_DEFAULTS,
    }
)
"""The settings of SAFETY_PROPERTY_PATTERN that Bitnami's image reads with both prefixes."""
_BITNAMI_NAMES: Final = {
    "kraft.cluster.id": "cluster.id",
    "certificate.password": "ssl.key.password",
    "tls.client.auth": "ssl.client.auth",
}
BITNAMI_CERTIFICATES_FOLDER: Final = "/opt/bitnami/kafka/config/certs"
SECRETS_FOLDER: Final = "/etc/kafka/secrets"
"""The folder of the key and trust stores in all images but Bitnami's."""


def properties_from_environment(
    environment: Mapping[str, str], file: Mapping[str, str] | None = None
) -> dict[str, str]:
    """Return the properties that Kafka would start with. Variables override a mounted `file`.

    Some variables are applied by one image and ignored by another. If that difference affects
    safety, the result contains the variable under its own name (KAFKA_...) instead of a property
    name. `convert` reports such a name as a problem.
    """
    is_bitnami = any(map(_BITNAMI_VARIABLE_PATTERN.fullmatch, environment))
    properties = {**(file or {}), **_read_variables(environment, is_bitnami)}
    if cluster_id := strip_quotes(environment.get("CLUSTER_ID", "")):
        properties["cluster.id"] = cluster_id
    if f"{CHECK_REVOCATION_OPTION}=true" in environment.get("KAFKA_OPTS", ""):
        properties[CHECK_REVOCATION_OPTION] = "true"
    for name, ottla_name in _BITNAMI_NAMES.items():
        if value := properties.pop(name, None):
            properties.setdefault(ottla_name, value)
    if is_bitnami:
        _apply_bitnami(properties, has_file=bool(file))
    elif (
        "advertised.listeners" in properties and not {"listeners", "host.name"} & properties.keys()
    ):
        properties["listeners"] = re.sub(
            r"://[^,]*:", "://0.0.0.0:", properties["advertised.listeners"]
        )
    for store in ("ssl.keystore", "ssl.truststore"):
        if name := properties.pop(f"{store}.filename", ""):
            properties[f"{store}.location"] = f"{SECRETS_FOLDER}/{name}"
    listeners = re.findall(r"([\w-]+)://", properties.get("listeners", "").lower())
    return {_restore_listener_name(name, listeners): value for name, value in properties.items()}


def _read_variables(environment: Mapping[str, str], is_bitnami: bool) -> dict[str, str]:
    """Convert the KAFKA_ variables to properties. An ambiguous variable keeps its own name."""
    variables = {
        variable: _unescape_value(variable, strip_quotes(value))
        for variable, value in sorted(environment.items())
        if variable.startswith("KAFKA_")
        and not _NON_PROPERTY_VARIABLE_PATTERN.fullmatch(variable)
        and not value.startswith("tcp://")  # KAFKA_PORT of Kubernetes
    }
    is_mixed = len({variable.startswith("KAFKA_CFG_") for variable in variables}) > 1
    properties: dict[str, str] = {}
    for variable in sorted(variables, key=lambda key: key.startswith("KAFKA_CFG_") != is_bitnami):
        name = variable.removeprefix("KAFKA_").removeprefix("CFG_").lower()
        name = name.replace("_", ".").replace("...", "-").replace("..", "_")
        # Both prefixes are in use, and this variable has the prefix of the other kind of image.
        is_foreign = is_mixed and variable.startswith("KAFKA_CFG_") != is_bitnami
        if variable == WHOLE_FILE_VARIABLE:
            is_ambiguous = True
        elif name in properties:
            is_ambiguous = properties[name] != variables[variable]
        else:
            is_alias = is_bitnami and name in _BITNAMI_DUAL_PREFIX_SETTINGS
            is_ambiguous = (
                is_foreign and not is_alias and bool(SAFETY_PROPERTY_PATTERN.search(name))
            )
        properties[variable.upper() if is_ambiguous else name] = variables[variable]
    return properties


def _unescape_value(variable: str, text: str) -> str:
    is_property = variable not in ("KAFKA_CLIENT_USERS", "KAFKA_CLIENT_PASSWORDS")
    return property_value(text) if is_property else text


def _apply_bitnami(properties: dict[str, str], *, has_file: bool) -> None:
    """Add the defaults of Bitnami's image, and translate the variables that only it has."""
    defaults = {} if has_file else dict(SINGLE_BROKER_DEFAULTS)
    protocols = (
        properties.get("listeners", "") + properties.get("listener.security.protocol.map", "")
    ).upper()
    if "SASL" in protocols and not has_file:
        defaults["sasl.enabled.mechanisms"] = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
    if "SSL" in protocols and not has_file:
        defaults["ssl.client.auth"] = "required"
    is_pem = properties.pop("tls.type", "").upper() == "PEM"
    if is_pem or "SSL" in protocols:
        defaults |= _bitnami_tls_store_defaults(properties, is_pem=is_pem)
    for name in list(properties):
        if matched := re.fullmatch(r"tls\.(.+)\.client\.auth", name):
            defaults[f"{LISTENER_PREFIX}{matched[1]}.ssl.client.auth"] = properties.pop(name)
    if voters := properties.pop("initial.controllers", ""):  # each is id@host:port:directory
        defaults["controller.quorum.voters"] = re.sub(r":[\w-]{22}(?=,|$)", "", voters)
    for name, value in defaults.items():
        properties.setdefault(name, value)


def _bitnami_tls_store_defaults(properties: dict[str, str], *, is_pem: bool) -> dict[str, str]:
    """Return the defaults of Bitnami's image for the TLS files and their passwords."""
    defaults, stem = {}, f"{BITNAMI_CERTIFICATES_FOLDER}/kafka"
    if not is_pem and (password := properties.get("ssl.key.password")):
        defaults = {"ssl.keystore.password": password, "ssl.truststore.password": password}
    if "ssl.keystore.location" in properties:
        return defaults
    if is_pem:
        defaults["ssl.certificate.location"] = f"{stem}.keystore.pem"
        defaults["ssl.key.location"] = f"{stem}.keystore.key"
    else:
        defaults["ssl.keystore.location"] = f"{stem}.keystore.jks"
    trusted = f"{stem}.truststore.{'pem' if is_pem else 'jks'}"
    defaults["ssl.truststore.location"] = properties.pop("tls.truststore.file", "") or trusted
    return defaults


def _restore_listener_name(name: str, listeners: list[str]) -> str:
    """Repair the listener's name inside a `listener.name.*` property.

    Converting a variable's name turned every underscore into a dot, including those in the
    listener's name.
    """
    for listener in sorted(listeners, key=len, reverse=True):
        dotted = f"{LISTENER_PREFIX}{re.sub('[_-]', '.', listener)}."
        setting = name.removeprefix(dotted)
        # With the listeners A and A_SSL, a.ssl.client.auth belongs to A.
        if setting != name and re.match(
            r"(ssl|sasl|plain|scram|oauthb|conn|max|princ|ottla)", setting
        ):
            return f"{LISTENER_PREFIX}{listener}.{setting}"
    return name
