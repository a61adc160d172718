"""Generates docs/reference/rights.md, the rights that each API needs, from `HandlerSpec.access`."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from broker.api.handlers import load_all_handlers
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

These commands send [calls](differences.md#ottlas-own-request). A preview is a call with
`validate_only`, as `--dry-run` sends it. The [audit log](../operate/audit-log.md)
records each change and each refusal.

"""
CALLS_HEAD = ("calls", "change", "on the cluster", "for a preview", "other rights")
REQUESTS_INTRODUCTION = """
## Kafka's requests

- A request needs the rights of all rows that name its API. A note can limit a row to some requests.
- Without a right, the response has the error of the resource, unless a note says otherwise:
  {errors}.
- READ, WRITE, DELETE and ALTER include DESCRIBE. ALTER_CONFIGS includes DESCRIBE_CONFIGS.
- If a client lacks a right for some of the topics, groups or transactional ids in a request, only
  these have the error. The broker serves the others.

"""
REQUESTS_HEAD = ("right", "APIs", "note")


def rights() -> str:
    errors = ", ".join(sorted({f"`{code.name}`" for code in AUTHORIZATION_ERROR_CODES.values()}))
    return "".join(
        (
            NOTICE + INTRODUCTION,
            table(CALLS_HEAD, _call_rows()),
            REQUESTS_INTRODUCTION.format(errors=errors),
            table(REQUESTS_HEAD, _request_rows()),
        )
    )


def _call_rows() -> Iterable[tuple[str, ...]]:
    """Return one row for all calls that need the same rights."""
    names = defaultdict(list)
    for name, call in sorted(CALLS.items()):
        rights = [right.name if right else "" for right in (call.right, call.preview_right)]
        names["yes" if call.changes else "no", *rights, call.other_rights].append(f"`{name}`")
    return ((", ".join(calls), *cells) for cells, calls in names.items())


def _request_rows() -> Iterable[tuple[str, ...]]:
    """Return one row for all APIs that need a right in the same way, sorted by the resource."""
    apis = defaultdict(list)
    for spec in sorted(load_all_handlers(), key=lambda spec: spec.api_key):
        name = api_spec(spec.api_key).request_type.__name__.removesuffix("Request")
        for cells in [_access_cells(access) for access in spec.access] or [("", "none", "")]:
            apis[cells].append(f"{name} ({int(spec.api_key)})")
    return ((right, ", ".join(names), note) for (_, right, note), names in sorted(apis.items()))


def _access_cells(access: RequiredAccess) -> tuple[str, str, str]:
    """Return the resource, the right with its alternatives, and the note."""
    resource = access.resource.name.lower().replace("_", " ")
    right = f"{access.operation.name} on the {resource}"
    if access.or_cluster_operation is not None:
        right += f", or {access.or_cluster_operation.name} on the cluster"
    if access.or_any_topic_operation is not None:
        right += f", or {access.or_any_topic_operation.name} on any topic"
    omission = "Omitted instead of an error." if access.omits_unauthorized else ""
    return resource, right, f"{access.note} {omission}"
