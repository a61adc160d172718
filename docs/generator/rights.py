"""Generates docs/reference/rights.md, the rights that each API needs, from `HandlerSpec.access`."""

from __future__ import annotations

from collections.abc import Iterable

from broker.api.handlers import load_all_handlers
from broker.api.handlers.spec import HandlerSpec
from broker.api.security.access import RequiredAccess
from broker.api.security.permissions import AUTHORIZATION_ERROR_CODES
from docs.generator.tables import NOTICE, table
from ottla.protocol.api import api_spec
from ottla.protocol.calls.table import CALLS

INTRODUCTION = """# Rights

This page lists the rights for Ottla's own commands, and for each request of Kafka's protocol. The
latter are the same as in Apache Kafka. [Access control](../deploy/access-control.md) shows how to
give rights to users. A cluster without an authorizer does not check them.

The schema registry needs rights to [subjects](../deploy/access-control.md#subjects).

## Ottla's own commands

These commands use features that Kafka lacks.

| command | on the cluster | on topics |
|---|---|---|
| `backup status`, `list` and `verify` | DESCRIBE | |
| the other commands of `backup`, and `restore` | ALTER | `restore --topic`: CREATE on the new \
name, and with `--as` READ on the former name |
| `mirror list` and `status` | DESCRIBE | |
| the other commands of `mirror`, also with `--dry-run` | ALTER | |
| `reassign status`, `healing status`, `scrub status` | DESCRIBE | |
| [goals](../operate/moving.md): `broker fill`, `drain` and `remove`, `reassign rebalance`; \
`reassign cancel`, `reassign disks` | ALTER | |
| `reassign apply`, and another replication factor in `apply` | ALTER | DESCRIBE |
| `reassign give-up`, `scrub give-up` | ALTER | DELETE |
| `scrub start`, `stop` and `reset-count` | ALTER | |
| `clock confirm`, `broker serve-reads` | ALTER | |
| `user join`, `leave`, `cut-off` and `readmit` | ALTER | |

`ottla group reset-offsets --all-topics`, `ottla leader elect --dry-run` and `ottla txn abort` fail
if your rights hide a topic or transactional id that they concern. Brokers report only that
something is hidden, never its name.

## Ottla's own calls

These commands send *calls* in the request [OttlaCall](differences.md#ottlas-own-request). A preview
is a call with `validate_only`, as `--dry-run` sends it. The [audit log](../operate/audit-log.md)
records each change and each refusal.

"""
CALLS_HEAD = ("call", "change", "on the cluster", "for a preview", "other rights")
REQUESTS_INTRODUCTION = """
## Kafka's requests

- A request needs all rights in the rows of its API. A note can limit a row to some requests.
- A client with the right in the column "or" does not need the one before it.
- READ, WRITE, DELETE and ALTER include DESCRIBE. ALTER_CONFIGS includes DESCRIBE_CONFIGS.
- If a client lacks a right for some of the topics, groups or transactional ids in a request, only
  these have the error. The broker serves the others.

"""
REQUESTS_HEAD = ("API", "operation", "resource", "or", "without the right", "note")


def rights() -> str:
    specs = sorted(load_all_handlers(), key=lambda spec: spec.api_key)
    requests = table(REQUESTS_HEAD, (row for spec in specs for row in _api_rows(spec)))
    return (
        NOTICE + INTRODUCTION + table(CALLS_HEAD, _call_rows()) + REQUESTS_INTRODUCTION + requests
    )


def _call_rows() -> Iterable[tuple[str, ...]]:
    for name, call in sorted(CALLS.items()):
        rights = [right.name if right else "" for right in (call.right, call.preview_right)]
        yield f"`{name}`", "yes" if call.changes else "no", *rights, call.other_rights


def _api_rows(spec: HandlerSpec) -> Iterable[tuple[str, ...]]:
    name = api_spec(spec.api_key).request_type.__name__.removesuffix("Request")
    api = f"{name} ({int(spec.api_key)})"
    if not spec.access:
        return [(api, "none", "", "", "", "")]
    return [(api, *_access_cells(access)) for access in spec.access]


def _access_cells(access: RequiredAccess) -> tuple[str, ...]:
    alternatives = []
    if access.or_cluster_operation is not None:
        alternatives.append(f"{access.or_cluster_operation.name} on the cluster")
    if access.or_any_topic_operation is not None:
        alternatives.append(f"{access.or_any_topic_operation.name} on any topic")
    return (
        access.operation.name,
        access.resource.name.lower().replace("_", " "),
        ", ".join(alternatives),
        "omitted from the response"
        if access.omits_unauthorized
        else f"`{AUTHORIZATION_ERROR_CODES[access.resource].name}`",
        access.note,
    )
