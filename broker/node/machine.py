"""Derives the settings of several brokers on one machine (`ottla-server --brokers N`).

The first broker is the node that the settings file describes, so an operator can add brokers to a
node and keep its data. Each further broker's settings are derived from that node's. They depend
only on the broker's position, and not on N:

    node.id                    plus 1,000 for each broker before it
    every port                 plus 1 for each broker before it
    log.dirs                   the folder node.<id> inside each of them
    log.file, audit.log.file   .<id> before the suffix
    process.roles              broker
    broker.rack                that of the node, else machine-<id of the node>
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import combinations, groupby
from typing import Any, Final

from broker.server.settings import NodeSettings
from broker.server.settings.addresses import bound_addresses, hosts_overlap
from broker.server.settings.check import validate
from broker.settings.declared import values
from broker.settings.loading import LoadedSettings, override_with_values
from ottla.core.errors import ConfigError
from storage.names import parse_log_folder_name

BROKERS_MAX: Final = 256
NODE_ID_SPACING: Final = 1_000

_LISTENER_SETTINGS: Final = ("listeners", "advertised.listeners")
_ADDRESS_SETTINGS: Final = ("internal.listener", "advertised.internal.listener", "http.listener")
_BROKER_FOLDER_PATTERN: Final = re.compile(r"node\.([0-9]+)")
"""The name of a further broker's folder.

It has a dot, because node-1001 would be taken for partition 1001 of a topic "node".
"""


def derive_broker_settings(
    node: LoadedSettings[NodeSettings], count: int
) -> list[LoadedSettings[NodeSettings]]:
    """Return the settings of `count` brokers. Raises ConfigError if they cannot run together."""
    if not 1 <= count <= BROKERS_MAX:
        raise ConfigError(f"--brokers must be between 1 and {BROKERS_MAX}, not {count}")
    if not node.settings.identity.is_broker:
        raise ConfigError("--brokers needs the role broker in process.roles")
    if node.settings.node_id + NODE_ID_SPACING * (count - 1) >= 2**31:
        raise ConfigError(
            f"node.id is too high for {count} brokers; choose one below {NODE_ID_SPACING}"
        )
    validate(node.settings)
    brokers = [_settings_of_broker(node, number) for number in range(count)]
    for broker in brokers:
        validate(broker.settings)
    _check_no_port_conflicts([broker.settings for broker in brokers])
    return brokers


def _settings_of_broker(
    node: LoadedSettings[NodeSettings], number: int
) -> LoadedSettings[NodeSettings]:
    """Return the settings of the broker at position `number`, where the first broker is 0."""
    base_values = values(node.settings)
    node_id = node.settings.node_id + NODE_ID_SPACING * number
    overrides: dict[str, Any] = {}
    if not base_values["broker.rack"]:
        # Brokers of one machine share a rack. It is not named after the host, because a container's
        # host name changes, and several machines may have the same one.
        overrides["broker.rack"] = f"machine-{node.settings.node_id}"
    if number:
        overrides["node.id"] = node_id
        overrides["process.roles"] = ("broker",)
        overrides["log.dirs"] = tuple(
            os.path.join(log_dir, f"node.{node_id}") for log_dir in base_values["log.dirs"]
        )
        for name in filter(base_values.get, _LISTENER_SETTINGS):
            overrides[name] = tuple(
                _add_to_port(listener, number) for listener in base_values[name]
            )
        for name in filter(base_values.get, _ADDRESS_SETTINGS):
            overrides[name] = _add_to_port(base_values[name], number)
        for name in filter(base_values.get, ("log.file", "audit.log.file")):
            stem, suffix = os.path.splitext(base_values[name])
            overrides[name] = (
                base_values[name] if stem.startswith("/dev/") else f"{stem}.{node_id}{suffix}"
            )
    settings = override_with_values(node.settings, overrides)
    # Further brokers ignore the controller's settings. The first node uses them or warns about
    # them.
    if number:
        settings = override_with_values(settings, {"settings.shared": True})
    if number == 1 and node.settings.node_id >= NODE_ID_SPACING:
        remark = (
            f"--brokers adds multiples of {NODE_ID_SPACING} to node.id: "
            "no other node may have such an id"
        )
        settings = replace(settings, remarks=(*settings.remarks, remark))
    return replace(
        node, settings=settings, sources={**node.sources, **dict.fromkeys(overrides, "--brokers")}
    )


def _add_to_port(address: str, number: int) -> str:
    before, _, port = address.rpartition(":")
    return f"{before}:{int(port) + number}"


def _check_no_port_conflicts(brokers: Sequence[NodeSettings]) -> None:
    """Raise ConfigError if two listeners would bind the same port."""
    bound = [
        (broker.node_id, *binding) for broker in brokers for binding in bound_addresses(broker)
    ]
    bound.sort(key=lambda binding: binding[2].port)
    for port, bindings in groupby(bound, key=lambda binding: binding[2].port):
        for (first_id, first, first_address), (second_id, second, second_address) in combinations(
            bindings, 2
        ):
            if hosts_overlap(first_address.host, second_address.host):
                raise ConfigError(
                    f"broker {first_id} ({first}) and broker {second_id} ({second}) would both use "
                    f"port {port}; choose ports that are at least {len(brokers)} apart"
                )


def check_no_broker_is_left_out(brokers: Sequence[NodeSettings]) -> None:
    """Raise ConfigError if the log directories have replicas of a broker that would not run."""
    first = brokers[0]
    left_out = {
        node_id: folder
        for node_id, folder in _folders_with_replicas(first.identity.log_dirs)
        if all(broker.node_id != node_id for broker in brokers)
    }
    if left_out and first.identity.is_broker:
        node_id = max(left_out)
        count = max((node_id - first.node_id) // NODE_ID_SPACING + 1, len(brokers))
        raise ConfigError(
            f"{left_out[node_id]} has replicas of broker {node_id}, which would not run: start "
            f"with --brokers {count}, and run 'ottla broker drain {node_id}' before you lower the "
            "count; or move that folder away if its records are not needed"
        )


def _folders_with_replicas(log_dirs: Sequence[str]) -> Iterator[tuple[int, str]]:
    """Yield (broker id, path) for each further broker's folder that contains a partition."""
    for directory in log_dirs:
        with contextlib.suppress(OSError):  # the broker reports a directory that it cannot read
            for matched in filter(
                None, map(_BROKER_FOLDER_PATTERN.fullmatch, os.listdir(directory))
            ):
                folder = os.path.join(directory, matched[0])
                if os.path.isdir(folder) and any(map(parse_log_folder_name, os.listdir(folder))):
                    yield int(matched[1]), folder
