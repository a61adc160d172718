"""Copies the ACLs of a mirrored cluster to this cluster.

This module reads the source's ACLs, and applies the plan that rights_plan.py computes.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Collection, Sequence
from dataclasses import astuple
from typing import Final

from broker.mirror.differences import Differences, option_command
from broker.mirror.source import Source, SourceError, missing_permission_text
from broker.mirror.syncing.link_notes import notes_for_digests, store_notes
from broker.mirror.syncing.lost import with_lost_topics
from broker.mirror.syncing.rights_plan import (
    AclChangePlan,
    acls_exposing_renamed_copies,
    covered_topics,
    denials_for_renamed_topic,
    plan_acl_changes,
)
from broker.mirror.syncing.scope import LinkTopicScope, is_set_aside_name
from controller.metadata.mirror_state import MirrorLink
from ottla.client.administration.acls import describe_acls
from ottla.client.administration.users import describe_users
from ottla.client.connections.cluster import Cluster
from ottla.client.errors import UnsupportedApiError
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.core.security.acls import GROUP_PREFIX, WILDCARD, Acl, AclFilter
from ottla.protocol.calls.mirror import PROBLEM, RIGHTS, WARNING, Difference, sentence_command
from storage.process.slicing import paced
lazy from broker.mirror.context import MirrorContext

logger = logging.getLogger(__name__)

TIMEOUT_MS: Final = 15_000
_SPECIAL_PRINCIPALS: Final = (WILDCARD, "ANONYMOUS")


async def sync_acls(
    context: MirrorContext,
    link: MirrorLink,
    source: Source,
    scope: LinkTopicScope,
    *,
    is_trial: bool,
) -> list[Difference]:
    """Copy the rights once, and return what still differs. Raises ProtocolError."""
    differences, source_acls = Differences(RIGHTS), None
    if not link.syncs_rights:
        differences.add("The link copies no rights or quotas.")
        return [*differences]
    try:
        source_acls = await source.call(describe_acls, AclFilter())
    except SourceError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            text = f"rights are not copied: {missing_permission_text('Describe', 'the cluster')}"
            differences.add(
                text, severity=PROBLEM, remedy=f"or use {option_command(link, '--no-rights')}"
            )
            return [*differences]
        if error.code not in (ErrorCode.SECURITY_DISABLED, ErrorCode.UNSUPPORTED_VERSION):
            raise
    principals = await source.call(_source_principals)
    if source_acls and not context.has_authorizer:
        differences.add(
            "This cluster has no authorizer: rights are not copied, and everybody may read."
        )
    elif source_acls is None and context.has_authorizer:
        differences.add("The source has no authorizer. Grant its clients their rights here.")
    elif source_acls is not None and context.has_authorizer:
        local_acls = [*context.state.acls]
        plan = await asyncio.to_thread(
            plan_acl_changes, link, source_acls, local_acls, scope, differences
        )
        # Before removing anything, plan again with the topics that the source has lost. A rebuilt
        # source lacks ACLs that nobody has revoked.
        if plan.removed:
            scope, differences = (
                await with_lost_topics(context, link, source, scope),
                Differences(RIGHTS),
            )
            plan = await asyncio.to_thread(
                plan_acl_changes, link, source_acls, local_acls, scope, differences
            )
        principals.update(plan.principals)
        if is_trial:
            _report_plan(link, plan, differences)
        else:
            notes = notes_for_digests(RIGHTS, declined=plan.declined, kept=plan.kept)
            await store_notes(context, link, notes)
            await _apply_plan(context, link, plan, scope)
        if context.allows_if_no_acl:
            guarded = {
                name for acl in paced(source_acls) for name in covered_topics(acl, scope.mirrored)
            }
            differences.add(
                "The source has no ACL for these topics, so allow.everyone.if.no.acl.found opens "
                "them to everybody here: {}.",
                *({*scope.mirrored} - guarded),
            )
    _report_missing_users(context, link, principals, differences)
    return [*differences]


async def copy_denials_to_aside_name(context: MirrorContext, name: str, aside_name: str) -> None:
    """Copy the DENY entries of a topic to its future name `aside_name`.

    Call this before the rename. Raises ProtocolError.
    """
    await _change_acls(
        context, denials_for_renamed_topic(context.state.acls, name, aside_name), adds=True
    )


async def report_acls_exposing_renamed_copies(context: MirrorContext) -> Differences:
    """Report ACLs that grant access to a former copy only because `--copy-anew` has renamed it."""
    differences, names = Differences(RIGHTS), [*filter(is_set_aside_name, context.state.topic_ids)]
    if names and context.has_authorizer:
        rights = acls_exposing_renamed_copies([*context.state.acls], names)
        differences.add(
            "These rights cover the new name of a stopped copy, but not its former name: {}.",
            *await asyncio.to_thread(lambda: [*map(str, rights)]),
            severity=WARNING,
            remedy="Deny those users the topic whose name has '.stopped-' here.",
        )
    return differences


def _report_plan(link: MirrorLink, plan: AclChangePlan, differences: Differences) -> None:
    """Report what a dry run would add and remove."""
    removal = "The source lacks these rights, so the link removes them here: {}."
    remedy = "To keep one, add it at the source."
    differences.add(removal, *map(str, paced(plan.removed)), severity=WARNING, remedy=remedy)
    if link.revision or link.generation:
        addition = "The link has yet to add these rights here: {}."
        remedy = "If one must not apply, remove it at the source."
        differences.add(addition, *map(str, paced(plan.added)), severity=WARNING, remedy=remedy)


def _report_missing_users(
    context: MirrorContext, link: MirrorLink, principals: Collection[str], differences: Differences
) -> None:
    """Report the source's users that have no password here, and its groups of users."""
    local_users = {user for user, _ in context.state.scram_credentials} | {link.security.user}
    missing = []
    for principal in paced(principals):
        name = principal.partition(":")[2]
        if principal.startswith(GROUP_PREFIX):
            differences.add("The members of these groups of users are not copied: {}.", name)
        # A name with "=" comes from a certificate.
        elif name not in local_users and name not in _SPECIAL_PRINCIPALS and "=" not in name:
            missing.append(name)
    if missing:
        command = sentence_command("user", "add", min(missing))
        differences.add(
            "Passwords cannot be copied, and these users have none here: {}. Unless they use a "
            f"certificate or a token, add each as in {command}.",
            *missing,
        )


async def _apply_plan(
    context: MirrorContext, link: MirrorLink, plan: AclChangePlan, scope: LinkTopicScope
) -> None:
    for adds, entries in plan.steps():
        scope.check_current(context, link)
        await _change_acls(context, entries, adds=adds)
        for acl in () if adds else paced(entries):
            logger.info("mirror %s has removed what its source lacks: %r", link.name, str(acl))


async def _change_acls(context: MirrorContext, entries: Sequence[Acl], *, adds: bool) -> None:
    if not entries:
        return
    admin = context.controller.acls
    if adds:
        results = await admin.create(entries, TIMEOUT_MS)
    else:
        results = await admin.delete([AclFilter(*astuple(e)) for e in paced(entries)], TIMEOUT_MS)
    for acl, result in zip(entries, results, strict=True):
        if result.code:
            raise ProtocolError(result.code, f"{acl}: {result.message or result.code.name}")


def _source_principals(cluster: Cluster) -> set[str]:
    with contextlib.suppress(UnsupportedApiError, ProtocolError):
        return {f"User:{user.name}" for user in describe_users(cluster, None)}
    return set()
