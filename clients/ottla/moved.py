"""Keeps the modules of earlier releases importable after they have moved or were merged.

When a program imports an old path, the import hook in `ottla/__init__.py` creates a module with all
names of its *successor*, the module that has the code today. Nothing in this repository imports an
old path. To move a released module, add it to `MODULES`. To move or rename a name of a module that
stays, leave an alias there. tests/unit/ottla/released_names.txt lists what must be importable.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from importlib import import_module
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType
from typing import Any, Final

MODULES: Final = {
    "app.codecs.errors": "ottla.app.errors",
    "app.codecs.formats": "ottla.app.codecs.registry",
    "app.engine.batch_producer": "ottla.app.batch_producer",
    "app.engine.garbage": "ottla.moved",
    "app.engine.lane": "ottla.app.engine.partition_queue",
    "app.engine.outbox": "ottla.app.engine.commit_buffer",
    "app.engine.outlet": "ottla.app.batch_producer",
    "app.runner": "ottla.app.interfaces",
    "app.serving.loading": "ottla.cli.run",
    "app.serving.log": "ottla.app.log",
    "app.serving.metrics": "ottla.app.telemetry",
    "app.serving.spans": "ottla.app.spans",
    "app.serving.telemetry": "ottla.app.telemetry",
    "app.serving.tracing": "ottla.app.telemetry",
    "cli.acl": "ottla.cli.security.acl",
    "cli.acl_words": "ottla.core.security.acl_words",
    "cli.apply": "ottla.cli.resources.apply",
    "cli.backup": "ottla.cli.recovery.backup",
    "cli.backup_view": "ottla.cli.terminal.backup_view",
    "cli.broker": "ottla.cli.cluster.broker",
    "cli.certs": "ottla.cli.security.certs",
    "cli.clock": "ottla.cli.cluster.clock",
    "cli.cluster_layout": "ottla.cli.moves.cluster_layout",
    "cli.cluster_places": "ottla.cli.moves.cluster_layout",
    "cli.common": "ottla.cli.options.common",
    "cli.config": "ottla.cli.resources.config",
    "cli.connection_options": "ottla.cli.options.connection_options",
    "cli.console": "ottla.cli.nodes.console",
    "cli.consume": "ottla.cli.records.consume",
    "cli.consume_groups": "ottla.cli.records.consume_groups",
    "cli.consume_partitions": "ottla.cli.records.consume_partitions",
    "cli.consume_session": "ottla.cli.records.consume_session",
    "cli.deploy": "ottla.cli.nodes.deploy",
    "cli.destination": "ottla.cli.records.destination",
    "cli.dlt": "ottla.cli.records.dlt",
    "cli.dlt_view": "ottla.cli.records.dlt_view",
    "cli.dry_run": "ottla.cli.options.safeguards",
    "cli.exclusive": "ottla.cli.options.exclusive",
    "cli.export": "ottla.cli.resources.export",
    "cli.folder": "ottla.cli.options.folder",
    "cli.group": "ottla.cli.resources.group",
    "cli.group_offsets": "ottla.cli.resources.group_offsets",
    "cli.group_view": "ottla.cli.resources.group_view",
    "cli.healing": "ottla.cli.moves.healing",
    "cli.leader": "ottla.cli.moves.leader",
    "cli.line_input": "ottla.cli.records.line_input",
    "cli.lines": "ottla.cli.records.line_input",
    "cli.local": "ottla.cli.nodes.local",
    "cli.mirror": "ottla.cli.recovery.mirror",
    "cli.mirror_source": "ottla.cli.recovery.mirror_source",
    "cli.mirror_switch": "ottla.cli.recovery.mirror_switch",
    "cli.mirror_view": "ottla.cli.recovery.mirror_view",
    "cli.move_throttle": "ottla.cli.moves.move_throttle",
    "cli.moving": "ottla.cli.moves.moving",
    "cli.next_steps": "ottla.cli.terminal.next_steps",
    "cli.offline_archive": "ottla.cli.recovery.offline_archive",
    "cli.ok_to_stop": "ottla.cli.cluster.ok_to_stop",
    "cli.output": "ottla.cli.terminal.output",
    "cli.plan_table": "ottla.cli.moves.reassign",
    "cli.produce": "ottla.cli.records.produce",
    "cli.progress": "ottla.cli.terminal.progress",
    "cli.quorum": "ottla.cli.cluster.quorum",
    "cli.quota": "ottla.cli.security.quota",
    "cli.reassign": "ottla.cli.moves.reassign",
    "cli.record_input": "ottla.cli.records.record_input",
    "cli.record_output": "ottla.cli.records.record_output",
    "cli.registry": "ottla.cli.options.registry",
    "cli.restart": "ottla.cli.nodes.local",
    "cli.restore": "ottla.cli.recovery.restore",
    "cli.safeguards": "ottla.cli.options.safeguards",
    "cli.schema": "ottla.cli.resources.schema",
    "cli.schema_files": "ottla.cli.resources.schema_files",
    "cli.schema_source": "ottla.cli.records.schema_source",
    "cli.scrub": "ottla.cli.cluster.scrub",
    "cli.status_view": "ottla.cli.terminal.status_view",
    "cli.stored_records": "ottla.cli.records.stored_records",
    "cli.target": "ottla.client.settings.target",
    "cli.testing": "ottla.cli.nodes.testing",
    "cli.topic": "ottla.cli.resources.topic",
    "cli.topic_deletion": "ottla.cli.resources.topic_deletion",
    "cli.txn": "ottla.cli.resources.txn",
    "cli.units": "ottla.cli.options.units",
    "cli.up": "ottla.cli.nodes.up",
    "cli.upgrade": "ottla.cli.cluster.upgrade",
    "cli.user": "ottla.cli.security.user",
    "cli.watch": "ottla.cli.nodes.watch",
    "client.aborted_transactions": "ottla.client.consuming.fetcher",
    "client.accounts": "ottla.client.administration.accounts",
    "client.accumulator": "ottla.client.producing.accumulator",
    "client.acls": "ottla.client.administration.acls",
    "client.authentication": "ottla.client.connections.authentication",
    "client.backup": "ottla.client.administration.backup",
    "client.calls": "ottla.client.administration.calls",
    "client.changes": "ottla.client.connections.cluster",
    "client.clock": "ottla.client.administration.clock",
    "client.cluster": "ottla.client.connections.cluster",
    "client.cluster_settings": "ottla.client.settings.cluster_settings",
    "client.connection": "ottla.client.connections.connection",
    "client.context": "ottla.client.connections.cluster",
    "client.coordinator": "ottla.client.connections.coordinator",
    "client.demotion": "ottla.client.inspection.demotion",
    "client.features": "ottla.client.administration.features",
    "client.fetcher": "ottla.client.consuming.fetcher",
    "client.group_admin": "ottla.client.administration.group_admin",
    "client.group_lag": "ottla.client.inspection.group_lag",
    "client.group_progress": "ottla.client.inspection.group_progress",
    "client.group_types": "ottla.client.administration.group_types",
    "client.groups": "ottla.client.consuming.groups",
    "client.healing": "ottla.client.administration.healing",
    "client.kafka_properties": "ottla.client.settings.kafka_properties",
    "client.key_stores": "ottla.client.settings.key_stores",
    "client.leaders": "ottla.client.connections.leaders",
    "client.log_ends": "ottla.client.inspection.log_ends",
    "client.membership": "ottla.client.consuming.membership",
    "client.mirror": "ottla.client.administration.mirror",
    "client.offsets": "ottla.client.consuming.offsets",
    "client.partitioner": "ottla.client.producing.accumulator",
    "client.pem_files": "ottla.client.settings.pem_files",
    "client.record_deletion": "ottla.client.administration.record_deletion",
    "client.registry_address": "ottla.client.administration.registry_address",
    "client.sasl": "ottla.client.connections.authentication",
    "client.scrub": "ottla.client.administration.scrub",
    "client.share_admin": "ottla.client.administration.share_admin",
    "client.share_delivery": "ottla.client.shares.share_delivery",
    "client.share_fetcher": "ottla.client.shares.share_fetcher",
    "client.share_membership": "ottla.client.shares.share_membership",
    "client.share_records": "ottla.client.shares.share_records",
    "client.share_session": "ottla.client.shares.share_session",
    "client.stopping": "ottla.client.inspection.stopping",
    "client.survey": "ottla.client.inspection.survey",
    "client.target": "ottla.client.settings.target",
    "client.transaction_requests": "ottla.client.producing.transaction_requests",
    "client.transaction_state": "ottla.client.producing.transaction_state",
    "client.users": "ottla.client.administration.users",
    "core.accounts": "ottla.core.security.accounts",
    "core.acl_operations": "ottla.core.security.acls",
    "core.acl_words": "ottla.core.security.acl_words",
    "core.acls": "ottla.core.security.acls",
    "core.archive_names": "ottla.protocol.extensions.archive_names",
    "core.authorization": "ottla.core.security.authorization",
    "core.backup": "ottla.protocol.calls.backup",
    "core.broker_configs": "ottla.core.configs.broker_configs",
    "core.buffers": "ottla.moved",
    "core.child_process": "ottla.core.system.child_process",
    "core.client_metrics_configs": "ottla.core.configs.client_metrics_configs",
    "core.config_changes": "ottla.core.configs.config_changes",
    "core.config_spec": "ottla.core.configs.config_spec",
    "core.deleted_topics": "ottla.protocol.extensions.deleted_topics",
    "core.group_configs": "ottla.core.configs.group_configs",
    "core.healing": "ottla.protocol.calls.healing",
    "core.host": "ottla.core.health.host",
    "core.in_flight": "ottla.protocol.extensions.in_flight",
    "core.lag": "ottla.core.health.lag",
    "core.load": "ottla.core.health.load",
    "core.logs": "ottla.core.system.logs",
    "core.mirror": "ottla.protocol.calls.mirror",
    "core.mirror_switch": "ottla.protocol.calls.mirror_switch",
    "core.moved_clock": "ottla.core.clock",
    "core.moves": "ottla.protocol.calls.moves",
    "core.ok_to_stop": "ottla.core.health.ok_to_stop",
    "core.operating_system": "ottla.core.system.operating_system",
    "core.positions": "ottla.core.text.positions",
    "core.private_files": "ottla.core.system.private_files",
    "core.problems": "ottla.core.health.problems",
    "core.properties": "ottla.core.text.properties",
    "core.quota_types": "ottla.core.security.quota_types",
    "core.redaction": "ottla.core.text.redaction",
    "core.registry_address": "ottla.protocol.extensions.registry_address",
    "core.scram": "ottla.core.security.scram",
    "core.scrub": "ottla.protocol.calls.scrub",
    "core.settings": "storage.process.setting_fields",
    "core.similar_names": "ottla.core.text.similar_names",
    "core.tasks": "storage.process.tasks",
    "core.text_files": "ottla.core.text.text_files",
    "core.topic_configs": "ottla.core.configs.topic_configs",
    "core.units": "ottla.core.text.units",
    "dead_letters.names": "ottla.dead_letters.headers",
    "dead_letters.originals": "ottla.dead_letters.retry",
    "local.forked_node": "ottla.tools.local.launcher",
    "local.lock_holder": "ottla.tools.local.processes",
    "local.tally": "ottla.tools.local.control",
    "local.tether": "ottla.tools.local.parent_pipe",
    "reassignment.amounts": "ottla.core.text.units",
    "testing.clearing": "ottla.testing.node_commands",
    "testing.cluster_time": "ottla.testing.node_commands",
    "testing.fault": "ottla.testing.faults",
    "testing.fault_arguments": "ottla.testing.faults",
    "testing.status": "ottla.testing.node_commands",
}
"""The successor of each old module. A successor outside `ottla` needs the server installed."""

PACKAGES: Final = {
    "certificates": "ottla.core.certificates",
    "core.extensions": "ottla.protocol.extensions",
    "local": "ottla.tools.local",
    "reassignment": "ottla.core.reassignment",
    "search": "ottla.tools.search",
}
"""The packages that have moved with all their modules."""

NAMES: Final = {
    "app.engine.lane": {"Lane": "PartitionQueue"},
    "app.engine.outbox": {
        "Outbox": "CommitBuffer",
        "WAVE_BYTES_MAX": "BATCH_BYTES_MAX",
        "WAVE_RECORDS_MAX": "BATCH_RECORDS_MAX",
        "WAVE_SOURCE_BYTES_MAX": "BATCH_SOURCE_BYTES_MAX",
    },
    "app.engine.outlet": {"Outlet": "BatchProducer"},
    "cli.cluster_places": {"Places": "ClusterLayout", "places_of": "layout_of"},
    "client.mirror": {"TOPICS_PER_CALL": "ottla.moved:TOPICS_PER_CALL"},
    "local.tally": {"Tally": "HitCounter"},
    "core.settings": {
        "setting_of": "run_time_setting",
        "SETTING": "SETTING_METADATA_KEY",
        "VALUE_OF": "VALUE_OF_METADATA_KEY",
        "Loaded": "broker.settings.loading:LoadedSettings",
        **{name: f"broker.settings.loading:{name}" for name in ("Settings", "load", "with_texts")},
        **{
            name: f"ottla.moved:{name}"
            for name in ("FindFault", "fields_and_specs", "settings_table", "specs")
        },
    },
    "core.tasks": {"start_in": "start_in_group"},
}
"""For each old module, the names that its successor lacks, each with its replacement.

A replacement is `name` in the successor, or `other.module:name`.
"""


def old_module_spec(name: str) -> ModuleSpec | None:
    """Return the import spec of a moved module, or None if no release had a module of this name."""
    old = name.removeprefix("ottla.")
    if _new_module_name(old) is None:
        return None
    return ModuleSpec(name, _OldModuleLoader(), is_package=old in PACKAGES)


def _new_module_name(old: str) -> str | None:
    package = next((name for name in PACKAGES if f"{old}.".startswith(f"{name}.")), None)
    if old in MODULES or package is None:
        return MODULES.get(old)
    new = PACKAGES[package] + old.removeprefix(package)
    return new if find_spec(new) else None


class _OldModuleLoader(Loader):
    def exec_module(self, module: ModuleType) -> None:
        old = module.__name__.removeprefix("ottla.")
        new = str(_new_module_name(old))
        if not new.startswith("ottla."):
            _add_server_to_path(module.__name__)
        successor = vars(import_module(new))
        vars(module).update({name: successor[name] for name in successor if name[:2] != "__"})
        for name, replacement in NAMES.get(old, {}).items():
            holder_module, _, new_name = replacement.rpartition(":")
            setattr(module, name, getattr(import_module(holder_module or new), new_name))


def _add_server_to_path(name: str) -> None:
    try:
        add_to_path = import_module("ottla_server").add_to_path
    except (ModuleNotFoundError, AttributeError):  # an uninstall can leave a folder with caches
        from ottla.core.system.installation import install_command

        raise ModuleNotFoundError(
            f"{name} is part of the server; install it with: {install_command('server')}", name=name
        ) from None
    add_to_path()


# Released names that have no successor.

EXTRA_OBJECTS_MAX: Final = 0
TOPICS_PER_CALL: Final = 100
FindFault = Callable[[str], str | None]


class Allowance:
    """Does nothing, because `ottla.app` never changes the garbage collector."""

    def count(self, records: int) -> None: ...
    def tick(self) -> None: ...
    def close(self) -> None: ...


def unfilled_buffer(size: int) -> bytearray:
    return bytearray(size)


def fields_and_specs(settings_type: type) -> list[tuple[dataclasses.Field[Any], Any]]:
    fields = dataclasses.fields(settings_type)
    return [(field, spec) for field in fields if (spec := field.metadata.get("ottla.setting"))]


def specs(settings_type: type) -> list[Any]:
    return [spec for _, spec in fields_and_specs(settings_type)]


def settings_table(table: Mapping[str, FindFault]) -> Any:
    """Return a dataclass field that stays empty. It exists only for code of earlier releases."""
    return dataclasses.field(default_factory=dict)
