"""What users of a version can rely on, as plain data: functions, commands, settings, metrics, APIs.

``python -m tests.upgrade.surface MANUAL`` rewrites `surface.json`. It lists what the installed
version has and the manual in the folder MANUAL shows. It asks a running cluster where it can.
"""

from __future__ import annotations

import dataclasses
import enum
import importlib
import inspect
import json
import pkgutil
import re
import socket
import struct
import sys
import urllib.error
import urllib.request
from pathlib import Path
from tempfile import TemporaryDirectory

import click
import typer

from ottla.client import Admin, Consumer, TransactionalProducer
from ottla.client.configs import ConfigChange, ConfigOperation, ConfigResource, ResourceKind
from ottla.protocol.api import ApiKey
from ottla.testing import Cluster

SURFACE_FILE = Path(__file__).with_name("surface.json")
MODULES = (
    "ottla.app",
    "ottla.app.sqlalchemy",
    "ottla.app.testing",
    "ottla.client",
    "ottla.client.configs",
    "ottla.client.model",
    "ottla.client.quotas",
    "ottla.client.quorum",
    "ottla.client.reassignments",
    "ottla.client.transactions",
    "ottla.core.errors",
    "ottla.dead_letters.failure",
    "ottla.dead_letters.headers",
    "ottla.protocol.api",
    "ottla.protocol.header",
    "ottla.protocol.message",
    "ottla.protocol.wire",
    "ottla.record.batch",
    "ottla.record.build",
    "ottla.record.compression",
    "ottla.record.control",
    "ottla.record.spans",
    "ottla.record.walk",
    "ottla.testing",
)
"""The public modules of docs/reference/python-client.md. All their names are promised."""
TYPE_MODULES = tuple(
    f"ottla.protocol.calls.{name}" for name in ("backup", "mirror", "moves", "scrub")
)
"""The modules whose classes that page promises."""
SINGLE_NAMES = ("ottla.protocol.calls.mirror_switch.SwitchError",)
THROTTLES = (
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
)
ROUTES = ("/metrics", "/health/live", "/health/ready", "/health/serving", "/health/ok-to-stop")
TYPE = re.compile(r"# TYPE (\S+) (\S+)")
SAMPLE = re.compile(r"([a-zA-Z_:][\w:]*)(?:\{(.*)\})? \S+")
LABEL = re.compile(r'(\w+)="(?:[^"\\]|\\.)*"')


def surface() -> dict:
    with TemporaryDirectory() as archive, Cluster(brokers=1, archive=archive) as cluster:
        return {
            "python": python_names(),
            "commands": commands(),
            **of_a_cluster(cluster),
        }


def shown_in(manual: Path, offered: dict) -> dict:
    """Return the part of `offered` that the manual shows, outside its page on upgrades."""
    pages = [page for page in manual.rglob("*.md") if page.name != "upgrading.md"]
    text = "\n".join(page.read_text("utf-8") for page in pages)
    words = {word.rstrip(".") for word in re.findall(r"[\w.-]+", text)}
    assert words >= {*MODULES, *TYPE_MODULES, *SINGLE_NAMES}
    return offered | {
        "commands": {
            path: [option for option in options if option.startswith("-") and option in words]
            for path, options in offered["commands"].items()
            if path == "ottla" or f"ottla {path}" in text
        },
        "settings": {
            kind: [name for name in names if name in words]
            for kind, names in offered["settings"].items()
        },
        "metrics": {name: shape for name, shape in offered["metrics"].items() if name in words},
    }


def python_names() -> dict[str, list[str] | None]:
    """By dotted name the parameters of what can be called; null for the rest."""
    found = {}
    for module_name in (*MODULES, *TYPE_MODULES):
        module = importlib.import_module(module_name)
        source = inspect.getsource(module)
        names = getattr(module, "__all__", None) or [
            name
            for name, value in vars(module).items()
            if getattr(value, "__module__", module_name) == module_name
            or f"import {name} as {name}" in source
        ]
        for name in names:
            value = getattr(module, name)
            is_promised = module_name in MODULES or inspect.isclass(value)
            if is_promised and not name.startswith("_") and not inspect.ismodule(value):
                found |= _names_of(f"{module_name}.{name}", value)
    for path in SINGLE_NAMES:
        found |= _names_of(path, pkgutil.resolve_name(path))
    return found


def _names_of(path: str, value: object) -> dict[str, list[str] | None]:
    if not inspect.isclass(value):
        return {path: _parameters(value) if inspect.isfunction(value) else None}
    found = {path: None}
    if issubclass(value, enum.Enum):
        return found | {f"{path}.{member}": None for member in value.__members__}
    if value.__init__ is not object.__init__ and not getattr(value, "_is_protocol", False):
        found[path] = _parameters(value)
    for name in dir(value):
        member = inspect.getattr_static(value, name)
        if name.startswith("_") or not _is_ours(value, name):
            continue
        called = member.__func__ if isinstance(member, staticmethod | classmethod) else member
        found[f"{path}.{name}"] = _parameters(called) if inspect.isfunction(called) else None
    if dataclasses.is_dataclass(value):
        found |= {f"{path}.{field.name}": None for field in dataclasses.fields(value)}
    return found


def _is_ours(value: type, name: str) -> bool:
    owner = next(one for one in value.__mro__ if name in vars(one))
    return owner.__module__.startswith("ottla")


def _parameters(value: object) -> list[str] | None:
    """``a`` must be given, ``a=`` may be left out; after ``*`` they are given by name."""
    try:
        parameters = inspect.signature(value).parameters.values()
    except TypeError, ValueError:
        return None
    found = []
    for one in parameters:
        if one.name == "self" or one.name.startswith("_"):
            continue
        if one.kind is one.KEYWORD_ONLY and "*" not in found:
            found.append("*")
        found.append(one.name if one.default is one.empty else f"{one.name}=")
    return found


def commands() -> dict[str, list[str]]:
    """The arguments and flags of each command."""
    from ottla.cli.main import build_app

    found = {}

    def add(path: str, command: click.Command) -> None:
        context = click.Context(command)
        if hasattr(command, "list_commands"):
            for name in command.list_commands(context):
                add(f"{path} {name}".strip(), command.get_command(context, name))
        found[path or "ottla"] = sorted(
            option
            for parameter in command.params
            for option in (*parameter.opts, *parameter.secondary_opts)
        )

    add("", typer.main.get_command(build_app()))
    return found


def of_a_cluster(cluster: Cluster) -> dict:
    """Settings, API versions, metrics and HTTP routes of a node with a bit of everything."""
    node = cluster.node_ids[0]
    _use(cluster.bootstrap)
    with Admin(cluster.bootstrap) as admin:
        # A broker lists a throttle only while it is set.
        throttles = [ConfigChange(name, ConfigOperation.SET, str(2**40)) for name in THROTTLES]
        admin.alter_configs(ConfigResource(ResourceKind.BROKER, str(node)), throttles)
        settings = {
            kind.name.lower(): sorted(
                entry.name for entry in admin.describe_configs(ConfigResource(kind, name))
            )
            for kind, name in (
                (ResourceKind.TOPIC, "surface"),
                (ResourceKind.BROKER, str(node)),
                (ResourceKind.GROUP, "surface"),
                (ResourceKind.CLIENT_METRICS, "surface"),
            )
        }
    return {
        "settings": settings,
        "apis": api_versions(cluster.address(node)),
        "metrics": metrics(_get(cluster.http_address(node), "/metrics")),
        "routes": routes(cluster.http_address(node)),
    }


def _use(bootstrap: str) -> None:
    """A topic, a group, a transaction and a subscription to metrics of clients."""
    with Admin(bootstrap) as admin:
        admin.create_topic("surface")
        subscription = ConfigResource(ResourceKind.CLIENT_METRICS, "surface")
        admin.alter_configs(subscription, [ConfigChange("metrics", ConfigOperation.SET, "*")])
    with TransactionalProducer(bootstrap, transactional_id="surface") as producer:
        producer.init_transactions()
        producer.begin()
        producer.send("surface", b"x")
        producer.commit()
    with Consumer(bootstrap, group="surface", offset_reset="earliest") as consumer:
        consumer.subscribe(["surface"])
        assert consumer.poll(20)


def api_versions(address: str) -> dict[str, list[int]]:
    """By name the lowest and the highest version; asked in version 0, which never changes."""
    host, _, port = address.rpartition(":")
    with socket.create_connection((host, int(port)), timeout=20) as connection:
        connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
        stream = connection.makefile("rb")
        body = stream.read(struct.unpack(">i", stream.read(4))[0])
    _, error, count = struct.unpack_from(">ihi", body)
    assert error == 0
    rows = [struct.unpack_from(">hhh", body, 10 + 6 * index) for index in range(count)]
    return {ApiKey(key).name: [lowest, highest] for key, lowest, highest in sorted(rows)}


def metrics(page: str) -> dict[str, list[str]]:
    """The type and the labels of each metric."""
    found = {}
    name = ""
    for line in page.splitlines():
        if described := TYPE.match(line):
            name = described[1]
            found[name] = [described[2]]
        elif sample := SAMPLE.match(line):
            labels = set(LABEL.findall(sample[2] or "")) - {"le"}
            found[name] += sorted(labels.difference(found[name]))
    return {name: found[name] for name in sorted(found) if not name.startswith("org_apache")}


def routes(address: str) -> list[str]:
    """Return the routes for monitoring that exist, and those of `/openapi.json`."""
    paths = json.loads(_get(address, "/openapi.json"))["paths"]
    return [
        *(route for route in ROUTES if _exists(address, route)),
        *(f"{method.upper()} {path}" for path in paths for method in paths[path]),
    ]


def _exists(address: str, route: str) -> bool:
    try:
        _get(address, route)
    except urllib.error.HTTPError as error:  # a single broker is not ok to stop
        error.close()
        return error.code != 404
    return True


def _get(address: str, route: str) -> str:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{address}{route}", timeout=20) as answer:
        return answer.read().decode()


def as_text(shown: dict) -> str:
    """Return JSON with one line for each entry."""

    def section(entries: dict | list) -> str:
        if isinstance(entries, list):
            return json.dumps(sorted(entries), indent=0)
        lines = (f"{json.dumps(name)}: {json.dumps(entries[name])}" for name in sorted(entries))
        return "{\n" + ",\n".join(lines) + "\n}"

    return "{\n" + ",\n".join(f'"{kind}": {section(shown[kind])}' for kind in shown) + "\n}\n"


if __name__ == "__main__":
    SURFACE_FILE.write_text(as_text(shown_in(Path(sys.argv[1]), surface())), "utf-8")
