"""The files that make a local cluster secure: certificates, the administrator, client settings.

    certs/                   the authorities and the certificates of the nodes, as `ottla certs`
    client.toml              for `ottla`
    clients/admin.password   the password of the administrator, random
    clients/java.properties  for Java clients and Kafka's tools
    clients/application.yml  for Spring Boot
    clients/python.json      for confluent-kafka
    clients/librdkafka.conf  for kcat and other programs with librdkafka
    clients/registry.json    for confluent-kafka's SchemaRegistryClient
    clients/admin.properties, admin.json
                             as java.properties and python.json, but without the short time-outs of
                             failover_settings.py, for administration that takes long

Only the owner can read them. Client settings contain the password, and are rewritten at every
start, since the ports may have changed.

The parameter `authority` is the path of the certificate authority's file, ca.pem.
"""

from __future__ import annotations

import json
import secrets
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Final
lazy import ssl

from ottla.core.system.private_files import ignore_in_git
from ottla.tools.local import failover_settings
from ottla.tools.local.certificates import write_certificates
from ottla.tools.local.folder_lock import private
from ottla.tools.local.plan import ADMINISTRATOR, CERTIFICATES, ClusterPlan
lazy from ottla.client.security import Security

CLIENT_FILE: Final = "client.toml"
CLIENTS: Final = "clients"
PASSWORD_FILE: Final = f"{CLIENTS}/admin.password"
_REGISTRY_FILE: Final = "registry.json"
MECHANISM: Final = "SCRAM-SHA-512"
_PASSWORD_BYTES: Final = 24


def write_secure_files(directory: Path, plan: ClusterPlan) -> None:
    """Create the missing files, and renew certificates that expire within 60 days.

    Raises ConfigError if the folder of the certificates is damaged.
    """
    write_certificates(directory / CERTIFICATES, [node.node_id for node in plan.nodes])
    password = administrator_password(directory)
    authority = str((directory / CERTIFICATES / "ca.pem").absolute())
    urls = ",".join(filter(None, (plan.schema_registry_url(node.node_id) for node in plan.nodes)))
    files = client_files(plan.bootstrap, urls, password, authority)
    ignore_in_git(directory / CLIENTS, Path(PASSWORD_FILE).name, *files)
    for name, text in files.items():
        _replace_private_file(directory / CLIENTS / name, text)
    if _REGISTRY_FILE not in files:
        (directory / CLIENTS / _REGISTRY_FILE).unlink(missing_ok=True)
    _replace_private_file(
        directory / CLIENT_FILE,
        "# Written at every start. 'ottla' reads it for the cluster in this folder.\n"
        f'user = "{ADMINISTRATOR}"\n'
        f'password_file = "{PASSWORD_FILE}"\n'
        f'tls_ca = "{CERTIFICATES}/ca.pem"\n',
    )


def administrator_password(directory: Path) -> str:
    """Return the administrator's password. The first call creates it."""
    file = directory / PASSWORD_FILE
    file.parent.mkdir(mode=0o700, exist_ok=True)
    if not file.exists():
        ignore_in_git(file.parent, file.name)
        _replace_private_file(file, secrets.token_urlsafe(_PASSWORD_BYTES) + "\n")
    return file.read_text("utf-8").strip()


def remove_secure_files(directory: Path) -> None:
    """Delete the certificates, the administrator's password and the client settings."""
    for name in (CERTIFICATES, CLIENTS):
        if (directory / name).exists():
            shutil.rmtree(directory / name)
    (directory / CLIENT_FILE).unlink(missing_ok=True)


def administrator(directory: Path) -> Security:
    """Return the administrator's identity, for clients in this process."""
    return Security(
        user=ADMINISTRATOR,
        password=administrator_password(directory),
        tls=ssl.create_default_context(cafile=directory / CERTIFICATES / "ca.pem"),
    )


def librdkafka_settings(bootstrap: str, password: str, authority: str) -> dict[str, str]:
    """Return the settings of a client that uses librdkafka, such as confluent-kafka."""
    return {
        "bootstrap.servers": bootstrap,
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": MECHANISM,
        "sasl.username": ADMINISTRATOR,
        "sasl.password": password,
        "ssl.ca.location": authority,
    }


def client_files(bootstrap: str, urls: str, password: str, authority: str) -> dict[str, str]:
    """Return the content of each client settings file, by name. `urls` lead to the registry."""
    java = _java_settings(bootstrap, password, authority)
    librdkafka = librdkafka_settings(bootstrap, password, authority)
    login = f"{ADMINISTRATOR}:{password}"
    serializers = _java_registry_settings(urls, login, authority) if urls else {}
    files = {
        "java.properties": _java_properties(java | serializers | failover_settings.JAVA),
        "application.yml": _spring_settings(java | serializers),
        "python.json": json.dumps(librdkafka | failover_settings.LIBRDKAFKA, indent=2) + "\n",
        "librdkafka.conf": _key_value_lines(librdkafka | failover_settings.LIBRDKAFKA),
        "admin.properties": _java_properties(java),
        "admin.json": json.dumps(librdkafka, indent=2) + "\n",
    }
    # These settings get their own file, since librdkafka rejects settings that it does not know.
    if urls:
        registry = {"url": urls, "basic.auth.user.info": login, "ssl.ca.location": authority}
        files[_REGISTRY_FILE] = json.dumps(registry, indent=2) + "\n"
    return files


def _java_settings(bootstrap: str, password: str, authority: str) -> dict[str, str]:
    password = password.replace("\\", "\\\\").replace('"', '\\"')  # the user may have chosen it
    return {
        "bootstrap.servers": bootstrap,
        "security.protocol": "SASL_SSL",
        "sasl.mechanism": MECHANISM,
        "sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required "
        f'username="{ADMINISTRATOR}" password="{password}";',
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": authority,
    }


def _java_registry_settings(urls: str, login: str, authority: str) -> dict[str, str]:
    """Return the settings of Confluent's serializers.

    They use neither the login nor the trust store of their Kafka client.
    """
    return {
        "schema.registry.url": urls,
        "basic.auth.credentials.source": "USER_INFO",
        "basic.auth.user.info": login,
        "schema.registry.ssl.truststore.type": "PEM",
        "schema.registry.ssl.truststore.location": authority,
    }


def _java_properties(settings: Mapping[str, str]) -> str:
    """Return the text of a properties file. Java reads Latin-1, with backslash escapes."""
    text = _key_value_lines(settings).replace("\\", "\\\\")
    utf_16 = text.encode("utf-16-be")
    units = (int.from_bytes(utf_16[at : at + 2]) for at in range(0, len(utf_16), 2))
    return "".join(chr(unit) if unit < 0x80 else f"\\u{unit:04x}" for unit in units)


def _spring_settings(java: Mapping[str, str]) -> str:
    shared = dict(java)
    bootstrap = shared.pop("bootstrap.servers")
    failover = _spring_properties(failover_settings.JAVA, "      ")
    return (
        "spring:\n"
        "  kafka:\n"
        f"    bootstrap-servers: {json.dumps(bootstrap)}\n"
        f"{_spring_properties(shared, '    ')}"
        f"    producer:\n{failover}"
        f"    consumer:\n{failover}"
    )


def _spring_properties(settings: Mapping[str, str], indent: str) -> str:
    lines = (f"{indent}  {name}: {json.dumps(value)}\n" for name, value in settings.items())
    return f"{indent}properties:\n{''.join(lines)}"


def _key_value_lines(settings: Mapping[str, str]) -> str:
    return "".join(f"{name}={value}\n" for name, value in settings.items())


def _replace_private_file(path: Path, text: str) -> None:
    """Replace a file in one step, readable only by its owner."""
    new = path.with_name(f"{path.name}.new")
    with open(new, "w", encoding="utf-8", opener=private) as file:
        file.write(text)
    new.replace(path)
