"""The folder in which `ottla deploy` keeps a cluster's configuration. It is on the administrator's
computer, and has a subfolder to copy to each machine. The *plan* lists the machines, and the
*authority* is the cluster's certificate authority. These files cannot be regenerated:

    machines.json            the plan
    history                  a random id for each change, by which a machine detects an old copy
    settings.toml            the administrator's settings, of all machines and of single ones
    environment, files/      for all machines
    authority/               a folder of `ottla certs`; the certificate of node 1 is node-1.pem
    clients/admin.password, clients/metrics.token

Every command rewrites the other files, so running it again completes an interrupted command:

    machines/HOST/           see machine_folder.py
    client.toml, clients/    as in a local cluster (local/secure_files.py)
    clients/prometheus-targets.json   every broker, for Prometheus's file_sd_configs

The administrator may edit these files, and commands then keep them (local/monitoring_files.py):

    clients/prometheus.yml, clients/alerts.yml, clients/kafka_names.yml, clients/dashboards/
"""

from __future__ import annotations

import contextlib
import json
import secrets
import shutil
import tomllib
from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any, Final

from cryptography import x509

from ottla.client.settings.cluster_settings import CLIENT_FILE, read_secret
from ottla.core.addresses import Address
from ottla.core.certificates import issuing
from ottla.core.certificates.folder import CertificateFolder
from ottla.core.certificates.names import NODE_AUTHORITY, REVOKED, NodeNames, identity
from ottla.core.certificates.signing import names_of, node_certificate
from ottla.core.errors import ConfigError
from ottla.core.system.private_files import ignore_in_git, replace_file
from ottla.core.text.text_files import read_text_file
from ottla.tools.deploy.machine_folder import (
    ENVIRONMENT,
    FILES,
    MANIFEST,
    NODE_SETTINGS,
    PASSWORD,
    MachineFolder,
    Manifest,
    check_broker_count,
    checksum,
    damaged,
    files_below,
    read_json,
    to_json,
)
from ottla.tools.deploy.plan import (
    CONFIG_FOLDER,
    FIRST_SETTINGS,
    Machine,
    Plan,
    Settings,
    check_racks,
    listener_addresses,
)
from ottla.tools.deploy.topic_defaults import data_loss_from_new_defaults, read_topic_defaults
from ottla.tools.deploy.unit import UNIT, unit_text
from ottla.tools.deploy.variables import NAMING_FILES, parse_variables, variables_text
from ottla.tools.local.monitoring_files import (
    ALERTS_FILE,
    PROMETHEUS_FILE,
    shipped_files,
    write_unless_edited,
)
from ottla.tools.local.plan import ADMINISTRATOR, HTTP_PORT_DISTANCE, to_toml
from ottla.tools.local.processes import server_is_installed
from ottla.tools.local.secure_files import CLIENTS, PASSWORD_FILE, client_files

PLAN: Final = "machines.json"
SETTINGS: Final = "settings.toml"
_HISTORY_FILE: Final = "history"
_HISTORY_ENTRIES_MAX: Final = 10_000
_METRICS_TOKEN_FILE: Final = f"{CLIENTS}/metrics.token"
_PROMETHEUS_TARGETS_FILE: Final = f"{CLIENTS}/prometheus-targets.json"
_PROMETHEUS_CONFIG: Final = b"""\
# 'ottla deploy' updates this file until you edit it.
rule_files: [alerts.yml]
scrape_configs:
  - job_name: ottla
    scrape_interval: 15s
    scheme: https
    tls_config: {ca_file: ca.pem}
    authorization: {credentials_file: metrics.token}
    file_sd_configs: [{files: [prometheus-targets.json]}]
"""
_AUTHORITY_VALIDITY: Final = timedelta(days=2 * 3650)
_SETTINGS_HEADER: Final = """\
# Settings of all machines. After a change, run 'ottla deploy update'.
# Settings of node 2 alone follow a line [machine.2] at the end.
"""
_NODE_HEADER: Final = (
    "# Do not edit: 'ottla deploy' writes this from the cluster's settings.toml.\n"
)


class ClusterFolder:
    """The administrator's folder of a cluster.

    Methods raise ConfigError or OSError. Call those that write only inside `locked`.
    """

    def __init__(self, path: Path, now: datetime) -> None:
        self.path = path
        self.warnings: list[str] = []
        """What the administrator should know about the latest `write`."""
        self._now = now
        self._authority = CertificateFolder(path / "authority")

    def exists(self) -> bool:
        return (self.path / PLAN).exists()

    def folder_of(self, machine: Machine) -> Path:
        return self.path / "machines" / machine.folder_name

    @contextlib.contextmanager
    def locked(self) -> Iterator[Plan]:
        """Lock the folder against other commands, and yield its plan."""
        if not self.exists():
            raise ConfigError(
                f"there is no cluster in {self.path}; name the folder of 'ottla deploy init' with "
                "--out"
            )
        # Never create a new certificate authority here. Nodes with its certificates and nodes with
        # the old ones would reject each other.
        if self._authority.authority(NODE_AUTHORITY) is None:
            raise ConfigError(f"{self._authority.path} has no authority; restore it from a copy")
        for folder in (self.path, self._authority.path):
            folder.chmod(0o700)  # a copy may have lost its modes
        with CertificateFolder(self.path).locked():
            try:
                fields = read_json(self.path / PLAN)
                fields["machines"] = tuple(Machine(**entry) for entry in fields["machines"])
                for machine in fields["machines"]:
                    check_broker_count(machine.brokers, self.path / PLAN)
                fields["removed_ids"] = tuple(fields["removed_ids"])
                plan = Plan(**fields)
            except KeyError, TypeError:
                raise damaged(self.path / PLAN) from None
            yield plan

    def create(self, plan: Plan, chosen: Settings, environment: Path | None) -> None:
        """Write a new cluster into an empty folder. After an error, the folder is as before."""
        files = {
            SETTINGS: (_SETTINGS_HEADER + to_toml({**FIRST_SETTINGS, **chosen})).encode(),
            PASSWORD_FILE: f"{secrets.token_urlsafe(24)}\n".encode(),
            _METRICS_TOKEN_FILE: f"{secrets.token_urlsafe(24)}\n".encode(),
            **_environment_files(environment),
        }
        is_new = not self.path.exists()
        if not is_new and not any(self.path.iterdir()):
            self.path.chmod(0o700)
        with CertificateFolder(self.path).locked(create=True):
            if any(self.path.iterdir()):
                raise ConfigError(f"{self.path} is not empty; choose another folder with --out")
            try:
                ignore_in_git(self.path)
                for name in (CLIENTS, FILES):
                    (self.path / name).mkdir(mode=0o700)
                for name, data in files.items():
                    replace_file(self.path / name, data)
                self.write(plan)
                largest = max(plan.machines, key=lambda machine: machine.brokers)
                written = MachineFolder.read(self.folder_of(largest))
                if server_is_installed() and (reason := written.why_refused()):
                    raise ConfigError(reason)
            except BaseException:
                for path in [self.path] if is_new else [*self.path.iterdir()]:
                    shutil.rmtree(path) if path.is_dir() else path.unlink()
                raise

    def has(self, chosen: Settings, environment: Path | None) -> bool:
        """Return whether the folder has the settings and environment that `create` would write."""
        files = {} if environment is None else _environment_files(environment)
        common, _ = self._read_settings()
        has_settings = chosen.items() <= common.items()
        if not has_settings:
            return False
        for name, data in files.items():
            file = self.path / name
            if not file.is_file() or file.read_bytes() != data:
                return False
        return True

    def write(self, plan: Plan, *, revoked: Machine | None = None) -> None:
        """Store a plan, and regenerate the certificates, machine folders and client files from it.

        With `revoked`, also revoke that machine's certificate.
        """
        # Read the administrator's files first: a mistake in them must not leave half a change.
        settings = self.node_settings(plan)
        targets = _prometheus_targets(settings)
        password = self._read_secret(PASSWORD_FILE)
        shared_files = {
            f"{FILES}/{name}": file.read_bytes()
            for name, file in files_below(self.path / FILES).items()
        } | _environment_files(self.path / ENVIRONMENT)
        for folder in filter(Path.is_dir, (self.path, self.path / CLIENTS, self.path / FILES)):
            ignore_in_git(folder)
        if revoked is not None:
            self._issue_missing_certificates(
                plan, revoked
            )  # only a name with a certificate can be revoked
            issuing.revoke(self._authority, [identity(revoked.node_id)], self._now)
        replace_file(self.path / PLAN, to_json(plan))
        self._issue_missing_certificates(plan, *plan.machines)
        shared_files |= {
            name: (self._authority.path / name).read_bytes() for name in ("ca.pem", REVOKED)
        }
        history = self._record_change()
        for machine in plan.machines:
            self._add_brokers_to_certificate(plan, machine)
            first_user = {PASSWORD: f"{password}\n".encode()} if machine.is_controller else {}
            self._write_machine(
                plan, machine, settings[machine], shared_files | first_user, history
            )
        current_folders = {self.folder_of(machine) for machine in plan.machines}
        for manifest in [*self.path.glob(f"machines/*/{MANIFEST}")]:
            if manifest.parent not in current_folders:
                shutil.rmtree(manifest.parent)
        self._write_client_files(plan, password, shared_files["ca.pem"])
        replace_file(self.path / _PROMETHEUS_TARGETS_FILE, targets, 0o644)
        self._write_monitoring_files()

    def check_retention_not_reduced(self, plan: Plan) -> None:
        """Raise ConfigError if settings.toml would make a node delete records it keeps today."""
        defaults_by_node = {}
        for file in self.path.glob(f"machines/*/{NODE_SETTINGS}"):
            with contextlib.suppress(ConfigError, ValueError):  # `install` refuses such a folder
                settings = tomllib.loads(read_text_file(file))
                defaults_by_node[settings.get("node.id")] = read_topic_defaults(settings)
        for machine, wanted in self.node_settings(plan).items():
            current = defaults_by_node.get(machine.node_id)
            earlier = defaults_by_node.values() if current is None else [current]
            reasons = [
                data_loss_from_new_defaults(defaults, read_topic_defaults(wanted))
                for defaults in earlier
            ]
            # An existing node is compared with its own earlier settings. A new node is compared
            # with every other node, and is refused only if it keeps less than all of them.
            if reasons and all(reasons):
                raise ConfigError(
                    f"nothing was changed: with {self.path / SETTINGS}, {reasons[0]} on node "
                    f"{machine.node_id}; undo the edit, or run 'ottla deploy update "
                    "--allow-data-loss'"
                )

    def renew(self, plan: Plan, *, new_keys: bool = False) -> bool:
        """Renew the certificates of all nodes. Return whether the authority was renewed too."""
        valid = timedelta(days=plan.certificate_days)
        return NODE_AUTHORITY in issuing.renew(
            self._authority,
            self._now,
            within=valid,
            everyone=True,
            new_keys=new_keys,
            valid=valid,
            authority_valid=_AUTHORITY_VALIDITY,
        )

    def node_settings(self, plan: Plan) -> dict[Machine, Settings]:
        """Return the content of each machine's node.toml, from the plan and settings.toml."""
        shared, per_machine = self._read_settings()
        known_ids = [*(machine.node_id for machine in plan.machines), *plan.removed_ids]
        if unknown := sorted(per_machine.keys() - map(str, known_ids)):
            raise ConfigError(
                f"{self.path / SETTINGS}: [machine.{unknown[0]}] names no node.id; "
                f"{self.path / PLAN} lists them"
            )
        for settings in (shared, *per_machine.values()):
            try:
                read_topic_defaults(
                    settings
                )  # the next `check_retention_not_reduced` must be able to read them
            except ConfigError as error:
                raise ConfigError(f"{self.path / SETTINGS}: {error}") from None
        shared = {"http.metrics.token": self._read_secret(_METRICS_TOKEN_FILE), **shared}
        by_machine: dict[Machine, Settings] = {
            machine: plan.node_settings(
                machine, {**shared, **per_machine.get(str(machine.node_id), {})}
            )
            for machine in plan.machines
        }
        check_racks(by_machine)
        return by_machine

    def _read_settings(self) -> tuple[Settings, dict[str, Settings]]:
        """Return the settings of all machines, and those of single machines by node.id."""
        file = self.path / SETTINGS
        try:
            table = tomllib.loads(read_text_file(file))
        except (ValueError, RecursionError) as error:
            raise ConfigError(f"{file} is not valid TOML: {error}") from None
        per_machine = table.pop("machine", {})
        if not isinstance(per_machine, dict) or not all(
            isinstance(section, dict) for section in per_machine.values()
        ):
            raise ConfigError(f"{file}: name a machine by its node.id, as in [machine.2]")
        return _flatten(table, file), {
            name: _flatten(section, file) for name, section in per_machine.items()
        }

    def _read_secret(self, name: str) -> str:
        file = self.path / name
        return read_secret(str(file), warn=lambda _: file.chmod(0o600))

    def _issue_missing_certificates(self, plan: Plan, *machines: Machine) -> None:
        missing = [
            # `identity` returns the name node-ID, by which nodes recognize each other.
            NodeNames(machine.node_id, (*map(identity, machine.broker_ids), machine.host))
            for machine in machines
            if self._authority.certificate(identity(machine.node_id)) is None
        ]
        if missing:
            valid = timedelta(days=plan.certificate_days)
            issuing.create(
                self._authority,
                missing,
                (),
                self._now,
                valid=valid,
                authority_valid=_AUTHORITY_VALIDITY,
            )

    def _add_brokers_to_certificate(self, plan: Plan, machine: Machine) -> None:
        """Add the names of new brokers to a machine's certificate.

        Names are never removed. A broker that was dropped from the plan keeps running and reloads
        the certificate until its machine restarts.
        """
        name = identity(machine.node_id)
        certificate = self._authority.certificate(name)
        assert certificate is not None
        names = names_of(certificate)
        if missing := [
            broker_name
            for broker_name in map(identity, machine.broker_ids)
            if broker_name not in names
        ]:
            authority = self._authority.authority(NODE_AUTHORITY)
            assert authority is not None
            key = self._authority.load_or_create_key(name).public_key()
            valid = timedelta(days=plan.certificate_days)
            extended = node_certificate([*names, *missing], key, authority, self._now, valid)
            self._authority.store(name, extended, authority.certificate)

    def _record_change(self) -> list[str]:
        """Append a new random id to the history file, and return the history."""
        file = self.path / _HISTORY_FILE
        earlier = read_text_file(file).split() if file.exists() else []
        history = [*earlier, secrets.token_hex(8)][-_HISTORY_ENTRIES_MAX:]
        replace_file(file, "".join(f"{change_id}\n" for change_id in history).encode())
        return history

    def _write_machine(
        self,
        plan: Plan,
        machine: Machine,
        settings: Settings,
        others: Mapping[str, bytes],
        history: list[str],
    ) -> None:
        files = {
            NODE_SETTINGS: (_NODE_HEADER + to_toml(settings)).encode(),
            UNIT: unit_text(settings, machine.brokers).encode(),
            "node.key": self._authority.file(identity(machine.node_id), "key").read_bytes(),
            "node.pem": self._authority.file(identity(machine.node_id), "pem").read_bytes(),
            **others,
        }
        certificate = x509.load_pem_x509_certificate(files["node.pem"])
        manifest = Manifest(
            cluster_id=plan.cluster_id,
            node_id=machine.node_id,
            host=machine.host,
            history=history,
            valid_from_timestamp_ms=int(certificate.not_valid_before_utc.timestamp() * 1000),
            valid_until_timestamp_ms=int(certificate.not_valid_after_utc.timestamp() * 1000),
            checksums={name: checksum(data) for name, data in files.items()},
            brokers=machine.brokers,
        )
        MachineFolder(manifest, files).write(self.folder_of(machine))

    def _write_client_files(self, plan: Plan, password: str, authority: bytes) -> None:
        hosts = [machine.host for machine in plan.machines]
        bootstrap = ",".join(str(plan.address(host)) for host in hosts)
        urls = ",".join(f"https://{plan.address(host, HTTP_PORT_DISTANCE)}" for host in hosts)
        folder = self.path.absolute() / CLIENTS
        replace_file(folder / "ca.pem", authority, 0o644)
        for name, text in client_files(bootstrap, urls, password, str(folder / "ca.pem")).items():
            replace_file(folder / name, text.encode())
        connection = {
            "bootstrap": bootstrap,
            "user": ADMINISTRATOR,
            "password_file": PASSWORD_FILE,
            "tls_ca": f"{CLIENTS}/ca.pem",
        }
        replace_file(self.path / CLIENT_FILE, to_toml(connection).encode())

    def _write_monitoring_files(self) -> None:
        folder = self.path / CLIENTS
        files = {**shipped_files(), PROMETHEUS_FILE: _PROMETHEUS_CONFIG}
        self.warnings = write_unless_edited(folder, files, 0o644)
        if ALERTS_FILE not in files:
            self.warnings.append(
                f"the alerts and dashboards were not written to {folder}, because they come with "
                "the server; install it here too, and run 'ottla deploy update'"
            )


def _prometheus_targets(settings: Mapping[Machine, Settings]) -> bytes:
    groups = []
    for machine, machine_settings in settings.items():
        targets = [
            str(Address(machine.host, address.port))
            for number in range(machine.brokers)
            for address in listener_addresses(machine_settings, "http.listener", number)
        ]
        groups.append({"targets": targets, "labels": {"machine": machine.host}})
    return json.dumps(groups, indent=2).encode() + b"\n"


def _environment_files(file: Path | None) -> dict[str, bytes]:
    """Return the content of an environment file and of the key files that it names.

    The keys of the result are paths inside a machine's folder.
    """
    if file is None:
        return {ENVIRONMENT: b""}
    variables, files = parse_variables(read_text_file(file), str(file)), {}
    # These variables have the path of a file, of which each machine needs a copy.
    for variable in NAMING_FILES:
        if (value := variables.get(variable)) and not Path(value).is_relative_to(CONFIG_FOLDER):
            name = f"{FILES}/{variable.lower()}"
            try:
                files[name] = (file.parent / Path(value).expanduser()).read_bytes()
            except OSError as error:  # quote no value, which may be a secret key
                raise ConfigError(
                    f"{file}: cannot read the file that {variable} names: {error.strerror}"
                ) from None
            variables[variable] = str(CONFIG_FOLDER / name)
    return {ENVIRONMENT: variables_text(variables).encode(), **files}


def _flatten(table: Mapping[str, Any], file: Path, prefix: str = "") -> dict[str, Any]:
    """Flatten nested tables into names with dots. TOML nests such names unless they are quoted."""
    flat: dict[str, Any] = {}
    for key, value in table.items():
        name = prefix + key
        entries = _flatten(value, file, f"{name}.") if isinstance(value, dict) else {name: value}
        if duplicates := flat.keys() & entries.keys():
            raise ConfigError(f"{file} sets {min(duplicates)} twice; remove one line")
        flat |= entries
    return flat
