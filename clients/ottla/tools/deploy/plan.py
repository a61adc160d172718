"""The plan of `ottla deploy`: the machines of a cluster, and the settings of the node on each
machine. This module does no I/O.

A machine has one node.toml, one certificate and one systemd service, however many brokers it runs.
`ottla-server --brokers` derives the ids, ports and folders of the further brokers from those of the
first. The number of brokers is stored in the plan, and is not computed from the hardware at
installation. A replacement machine therefore runs every broker of the machine that it replaces.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Final

from ottla.core.addresses import Address
from ottla.core.certificates.names import REVOKED, first_duplicate, is_address, is_dns_name
from ottla.core.errors import ConfigError
from ottla.core.machines import broker_ids
from ottla.tools.local.archive import URL_SETTING
from ottla.tools.local.plan import (
    ADMINISTRATOR,
    HTTP_PORT_DISTANCE,
    INTERNAL_PORT_DISTANCE,
    RAFT_PORT_DISTANCE,
)

Settings = Mapping[str, Any]

CONFIG_FOLDER: Final = Path("/etc/ottla")
DATA_FOLDER: Final = Path("/var/lib/ottla")
HOST_CHARACTERS_MAX: Final = 253
BROKERS_MAX: Final = 64
"""The most brokers on one machine, inclusive."""
_RACKS_MIN: Final = 3
"""The fewest racks that a cluster needs if a machine runs several brokers. It equals the
replication factor of internal topics.
"""

FIRST_SETTINGS: Final[Settings] = {
    "default.replication.factor": 3,
    "min.insync.replicas": 2,
    "auto.create.topics.enable": False,
    "max.connections.per.ip": 1000,
    "ottla.topic.undelete.ms": 86_400_000,
    "ottla.healing.enable": True,
    "ottla.verified.email.required": True,
}
"""The first content of a new cluster's settings.toml. Since the values are written down, a later
release does not change them.
"""

CONTROLLER_ADDRESSES: Final = ("controller.quorum.voters", "controller.quorum.bootstrap.servers")
"""Settings whose changes need no restart, because a running node learns them from the quorum."""


@dataclass(frozen=True, slots=True)
class Machine:
    node_id: int
    host: str
    is_controller: bool
    rack: str | None = None
    replaces: str | None = None
    """The host that had this `node_id` before."""
    brokers: int = 1

    @property
    def broker_ids(self) -> range:
        return broker_ids(self.node_id, self.brokers)

    @property
    def folder_name(self) -> str:
        """The host name without the colons of IPv6, at which scp and rsync would split it."""
        return self.host.replace(":", "_")


@dataclass(frozen=True, slots=True)
class Plan:
    """All machines. Each method raises ConfigError if the change is not possible."""

    cluster_id: str
    port: int
    certificate_days: int
    machines: tuple[Machine, ...] = ()
    removed_ids: tuple[int, ...] = ()
    """The node ids of removed machines.

    They are never chosen automatically for a new machine, because the cluster may still have them
    registered.
    """

    def __post_init__(self) -> None:
        hosts: dict[int, str] = {}
        for machine in self.machines:
            for broker_id in machine.broker_ids:
                if hosts.setdefault(broker_id, machine.host) != machine.host:
                    raise ConfigError(
                        f"{hosts[broker_id]} and {machine.host} would both run broker {broker_id}; "
                        "choose fewer brokers, or name a host such as node-1001 with its domain"
                    )

    @property
    def controllers(self) -> list[Machine]:
        return [machine for machine in self.machines if machine.is_controller]

    def address(self, host: str, port_distance: int = 0) -> Address:
        """Return the host's address, with a port that is `port_distance` above the client port."""
        return Address(host, self.port + port_distance)

    def find(self, host: str) -> Machine | None:
        return next((machine for machine in self.machines if machine.host == host), None)

    def machine(self, host: str) -> Machine:
        if match := self.find(host):
            return match
        host_names = ", ".join(machine.host for machine in self.machines)
        raise ConfigError(f"{host} is not a machine of this cluster, which has {host_names}")

    def with_added(
        self,
        hosts: Sequence[str],
        racks: Sequence[str],
        controllers: int = 0,
        brokers: Sequence[int] = (),
    ) -> Plan:
        """Return the plan with further hosts. The first `controllers` of them are controllers as
        well as brokers.

        A host that is already in the plan is not changed. `brokers` is the number of brokers for
        each host. If it is empty, a new host runs as many brokers as the others.
        """
        if duplicate := first_duplicate(hosts):
            raise ConfigError(f"{duplicate} is named twice; --brokers runs several brokers on it")
        if len(racks) != len(hosts) and (racks or any(machine.rack for machine in self.machines)):
            raise ConfigError("give --rack once for each host, in the order of the hosts")
        machines = list(self.machines)
        reserved_ids = [*self.removed_ids, *(_node_id_in_host_name(host) or 0 for host in hosts)]
        for index, host in enumerate(hosts):
            if existing := self.find(host):
                if brokers and brokers[index] != existing.brokers:
                    raise ConfigError(
                        f"{host} is a machine of this cluster already; 'ottla deploy resize' "
                        "changes its number of brokers"
                    )
                continue
            used_ids = [machine.node_id for machine in machines]
            node_id = _node_id_in_host_name(host)
            if node_id is None or node_id in used_ids:
                node_id = max(*used_ids, *reserved_ids, 0) + 1
            _check_host_name(host, node_id)
            rack = racks[index] if racks else None
            count = brokers[index] if brokers else self._common_broker_count()
            machines.append(Machine(node_id, host, index < controllers, rack, brokers=count))
        return replace(self, machines=tuple(machines))

    def _common_broker_count(self) -> int:
        counts = {machine.brokers for machine in self.machines}
        if len(counts) > 1:
            raise ConfigError("the machines differ in their brokers; add --brokers or --cores")
        return max(counts, default=1)

    def with_resized(self, hosts: Sequence[str], brokers: Sequence[int]) -> Plan:
        if duplicate := first_duplicate(hosts):
            raise ConfigError(f"{duplicate} is named twice; name each host once")
        counts = dict(zip(map(self.machine, hosts), brokers, strict=True))
        machines = (
            replace(machine, brokers=counts.get(machine, machine.brokers))
            for machine in self.machines
        )
        return replace(self, machines=tuple(machines))

    def with_replaced(self, old: Machine, host: str, rack: str | None) -> Plan:
        if host != old.host and self.find(host):
            raise ConfigError(f"{host} is a machine of this cluster already; name an empty one")
        _check_host_name(host, old.node_id)
        new = replace(old, host=host, rack=rack or old.rack, replaces=old.host)
        return replace(
            self, machines=tuple(new if machine == old else machine for machine in self.machines)
        )

    def without(self, old: Machine) -> Plan:
        if old.is_controller:
            raise ConfigError(
                f"{old.host} is a controller, which the quorum needs; 'ottla deploy replace' moves "
                "its node to another machine"
            )
        machines = tuple(machine for machine in self.machines if machine != old)
        return replace(self, machines=machines, removed_ids=(*self.removed_ids, old.node_id))

    def node_settings(self, machine: Machine, chosen: Settings) -> dict[str, Any]:
        """Return the node.toml of a machine, with the settings that the administrator has chosen.

        Nodes bind all interfaces, because a machine may resolve its own name to loopback.
        """
        certificate, key = str(CONFIG_FOLDER / "node.pem"), str(CONFIG_FOLDER / "node.key")
        fixed = {
            "node.id": machine.node_id,
            "cluster.id": self.cluster_id,
            "process.roles": ["broker", "controller"] if machine.is_controller else ["broker"],
            "controller.quorum.auto.join.enable": True,
            "controller.quorum.voters": [
                f"{controller.node_id}@{self.address(controller.host, RAFT_PORT_DISTANCE)}"
                for controller in self.controllers
            ],
            "controller.quorum.bootstrap.servers": [
                str(self.address(controller.host, INTERNAL_PORT_DISTANCE))
                for controller in self.controllers
            ],
            "advertised.internal.listener": str(self.address(machine.host, INTERNAL_PORT_DISTANCE)),
            "internal.ssl.certificate.location": certificate,
            "internal.ssl.key.location": key,
            "internal.ssl.ca.location": str(CONFIG_FOLDER / "ca.pem"),
            "internal.ssl.crl.location": str(CONFIG_FOLDER / REVOKED),
        }
        if refused := sorted(fixed.keys() & chosen.keys()):
            raise ConfigError(f"'ottla deploy' sets {refused[0]} itself; remove this setting")
        settings = {
            **fixed,
            "listeners": [f"SASL_SSL://{self.address('')}"],
            "advertised.listeners": [f"SASL_SSL://{self.address(machine.host)}"],
            "internal.listener": str(self.address("", INTERNAL_PORT_DISTANCE)),
            "raft.listener": str(self.address("0.0.0.0", RAFT_PORT_DISTANCE)),  # gRPC adds IPv6
            "http.listener": str(self.address("", HTTP_PORT_DISTANCE)),
            "ssl.certificate.location": certificate,
            "ssl.key.location": key,
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": f"User:{ADMINISTRATOR}",
            "broker.rack": machine.rack or f"machine-{machine.node_id}",
            "log.dirs": [str(DATA_FOLDER / "log")],
            "metadata.log.dir": str(DATA_FOLDER / "metadata"),
            **chosen,
        }
        if not settings["http.listener"]:
            raise ConfigError("'ottla deploy' needs http.listener; 127.0.0.1:10092 keeps it local")
        for folder in written_folders(settings):
            if not folder.is_absolute() or re.search(r"[\x00-\x1f\"'\\:]", str(folder)):
                raise ConfigError(
                    "a folder on the machines must begin with /, and have no quotes, colons or "
                    f"backslashes; correct {str(folder)!r}"
                )
        return settings


def brokers_for_cores(cores: int) -> int:
    """Return how many brokers a machine with this many cores should run.

    A broker's event loop fills one core. A quarter of the cores remains for threads and the kernel.
    """
    return max(1, min(cores * 3 // 4, BROKERS_MAX))


def check_racks(settings: Mapping[Machine, Settings]) -> None:
    """Raise ConfigError if a partition could get two replicas on one machine.

    The controller spreads replicas over racks, and does not know which brokers share a machine. All
    brokers of a machine share a rack, so replicas are on different machines if there are at least
    as many racks as replicas.
    """
    if all(machine.brokers == 1 for machine in settings):
        return
    racks = {values["broker.rack"] or machine.node_id for machine, values in settings.items()}
    factors = (str(values.get("default.replication.factor")) for values in settings.values())
    needed = max([_RACKS_MIN, *map(int, filter(str.isdecimal, factors))])
    if len(racks) < needed:
        raise ConfigError(
            f"with several brokers on a machine, {needed} replicas need {needed} racks, not "
            f"{len(racks)}, or two replicas could share a machine; use {needed} zones, or make "
            "each machine a rack: omit --rack at 'init', or set broker.rack under [machine.ID] in "
            "settings.toml"
        )


def parse_host(text: str) -> str:
    """Return the canonical spelling of a DNS name or an IP address.

    Raises ConfigError if other machines cannot connect to it.
    """
    host = text.strip().lower().removeprefix("[").removesuffix("]").removesuffix(".")
    if is_address(host):
        address = ip_address(host)
        is_local = address.is_loopback or address.is_unspecified or address.is_link_local
        is_local |= address.is_multicast or "%" in host
        host = str(address)
    elif (
        is_dns_name(host)
        and len(host) <= HOST_CHARACTERS_MAX
        and host.isascii()
        and not host.rpartition(".")[2].isdigit()
    ):
        is_local = host.rpartition(".")[2] == "localhost"
    else:
        raise ConfigError(
            f"'{text}' is neither a DNS name nor an IP address; write each host without a user or "
            "a port, and separate hosts by spaces"
        )
    if is_local:
        raise ConfigError(
            f"other machines cannot connect to {text}; for a cluster on this machine, run "
            "'ottla up --secure'"
        )
    return host


def data_folders(settings: Settings, brokers: int = 1) -> list[Path]:
    """Return the data folders of all brokers of a machine.

    Each further broker has a folder inside each log directory, which may be a disk of its own.
    """
    logs = log_folders(settings)
    further = broker_ids(settings["node.id"], brokers)[1:] if brokers > 1 else ()
    return [
        *logs,
        Path(str(settings["metadata.log.dir"]).strip()),
        *(log / f"node.{broker_id}" for log in logs for broker_id in further),
    ]


def log_folders(settings: Settings) -> list[Path]:
    return [*map(Path, _list_items(settings["log.dirs"]))]


def listener_addresses(settings: Settings, name: str, number: int = 0) -> list[Address]:
    """Return the addresses that the setting `name` gives to broker `number` (0 is the first)."""
    addresses = []
    for item in filter(None, _list_items(settings[name])):
        host, _, port = item.rpartition("://")[2].rpartition(":")
        if not port.isdecimal():
            raise ConfigError(f"{name} must end with a port; correct '{item}'")
        addresses.append(Address(host.strip("[]"), int(port) + number))
    return addresses


def archive_folder(settings: Settings) -> Path | None:
    """Return the archive's folder, or None if the archive is a bucket or there is no archive."""
    url = str(settings.get(URL_SETTING, "")).removeprefix("file://")
    return None if not url or "://" in url or ";" in url else Path(url)


def written_folders(settings: Settings) -> list[Path]:
    """Return the folders that a node writes to: its data folders, and the archive's folder."""
    return [*data_folders(settings), *filter(None, [archive_folder(settings)])]


def _list_items(value: object) -> list[str]:
    items = value if isinstance(value, list) else str(value).split(",")
    return [str(item).strip() for item in items]


def _node_id_in_host_name(host: str) -> int | None:
    match = re.fullmatch(r"node-(0|[1-9]\d{0,8})", host)
    return int(match[1]) if match else None


def _check_host_name(host: str, node_id: int) -> None:
    """Raise ConfigError if the host is named node-ID with another node's id.

    Nodes identify each other by the name node-ID in a certificate. A certificate also contains the
    host name, so this host could impersonate the other node.
    """
    if _node_id_in_host_name(host) not in (None, node_id):
        raise ConfigError(
            f"this machine gets node.id {node_id}, but a certificate with the name {host} could "
            "act as another node; name it with its domain, or by its IP address"
        )
