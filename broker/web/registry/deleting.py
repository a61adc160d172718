"""The schema registry's handlers that delete subjects and versions.

As in Confluent's registry, a *soft* deletion hides a version but keeps its schema readable by id. A
*permanent* deletion removes it, and is allowed only after a soft deletion.

A *live* version is one that is not soft-deleted.
"""

from __future__ import annotations

from broker.web.registry.call import HandlerResult, RegistryRequest
from broker.web.registry.errors import Code, RegistryError
from broker.web.registry.reading import permitted_versions
from broker.web.registry.settings import check_writable
from ottla.core.security.acls import Operation
from ottla.schemas.state import Version


def delete_subject(call: RegistryRequest) -> HandlerResult:
    """Delete a subject, together with its config and its mode."""
    subject, state = _checked_subject_to_delete(call), call.state
    versions, live = call.versions(subject, deleted=True), state.versions(subject)
    check_writable(state, subject)
    if call.query_flag("permanent"):
        if live:
            raise RegistryError(
                Code.SUBJECT_NOT_SOFT_DELETED,
                f"Subject '{subject}' was not deleted first; delete it without permanent=true.",
            )
        records = state.hard_delete_records(*versions)
    else:
        if not live:
            raise RegistryError(
                Code.SUBJECT_SOFT_DELETED,
                f"Subject '{subject}' was soft deleted. Set permanent=true to delete permanently.",
            )
        versions, records = live, state.soft_delete_subject_records(subject)
    _check_not_referenced(call, versions)
    if subject in state.configs:
        records += state.config_records(subject, None)
    if subject in state.modes:
        records += state.mode_records(subject, None)
    return HandlerResult([version.version for version in versions], records)


def delete_version(call: RegistryRequest) -> HandlerResult:
    subject, state = _checked_subject_to_delete(call), call.state
    is_permanent = call.query_flag("permanent")
    version = call.version(subject, deleted=is_permanent or call.version_number() != -1)
    check_writable(state, subject)
    what = f"Subject '{subject}' Version {version.version}"
    if is_permanent and not version.deleted:
        raise RegistryError(
            Code.VERSION_NOT_SOFT_DELETED,
            f"{what} was not deleted first; delete it without permanent=true.",
        )
    if version.deleted and not is_permanent:
        raise RegistryError(
            Code.VERSION_SOFT_DELETED,
            f"{what} was soft deleted. Set permanent=true to delete permanently.",
        )
    _check_not_referenced(call, [version])
    build = state.hard_delete_records if is_permanent else state.soft_delete_records
    return HandlerResult(version.version, build(version))


def _checked_subject_to_delete(call: RegistryRequest) -> str:
    """Return the subject to delete, after checking the right and the query.

    A subject that is an alias is refused. Reads of an alias return its target's versions and hide
    any versions of its own, so it is unclear which of them the user means to delete.
    """
    subject = call.path["subject"]
    call.rights.require(Operation.DELETE, subject)
    for name in call.query:  # ignoring one of these would delete more than the user intends
        if name.lower() in ("version", "versions", "id", "dryrun", "dry_run", "dry-run"):
            raise RegistryError(
                Code.UNPROCESSABLE,
                f"A deletion has no parameter '{name}'. Name a version in the path, as in "
                "/subjects/S/versions/1, or preview with 'ottla schema delete --dry-run'.",
            )
    if target := call.state.alias_target(subject):
        raise RegistryError(
            Code.NOT_PERMITTED,
            f"Subject '{subject}' is an alias of '{target}'. Name that subject, "
            f"or first remove the alias with DELETE /config/{subject}.",
        )
    return subject


def _check_not_referenced(call: RegistryRequest, versions: list[Version]) -> None:
    """Raise REFERENCE_EXISTS if another schema still refers to one of the versions.

    A soft-deleted schema may still be needed to decode records. It therefore blocks the permanent
    deletion of the versions that it refers to, but not their soft deletion.
    """
    being_deleted = {(version.subject, version.version) for version in versions}
    for version in versions:
        referrers = [
            referrer
            for referrer in call.state.referrers(version.subject, version.version)
            if (referrer.subject, referrer.version) not in being_deleted
            and (version.deleted or not referrer.deleted)
        ]
        if referrers:
            visible_referrers = permitted_versions(call, Operation.DESCRIBE, referrers)[:5]
            names = ", ".join(
                f"version {referrer.version} of '{referrer.subject}'"
                for referrer in visible_referrers
            )
            raise RegistryError(
                Code.REFERENCE_EXISTS,
                f"One or more references exist to version {version.version} of "
                f"'{version.subject}'; first delete {names or 'the schemas that refer to it'}"
                f"{' permanently' * version.deleted}.",
            )
