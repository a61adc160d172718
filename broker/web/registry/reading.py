"""The schema registry's handlers for GET requests: subjects, versions and schemas by id.

The paths and parameters are those of Confluent's REST API. A *context* is a namespace of subjects,
written as in `:.context:subject`. An *alias* is a subject name that stands for another subject.

`call.text` and `call.query_flag` read query parameters, and `call.page` applies `offset` and
`limit`. `call.subject` returns the subject in the path after checking a right.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any
from urllib.parse import unquote

from broker.http.site.look_ups import schema_version_json_fields
from broker.web.registry.call import HandlerResult, RegistryRequest, parse_bounded_number
from broker.web.registry.contracts import properties_of, rules_of
from broker.web.registry.errors import (
    Code,
    RegistryError,
    invalid_schema_error,
    unsupported_feature_error,
)
from broker.web.registry.parsing import source_of
from ottla.core.errors import OttlaError
from ottla.core.security.acls import Operation
from ottla.schemas.formats import KINDS, InvalidSchema
from ottla.schemas.state import DEFAULT_CONTEXT, Content, Reference, Version, context_of


def describe_version(
    call: RegistryRequest, version: Version, *, by_id: bool = False
) -> dict[str, Any]:
    """Return the fields of a version for a response. Its text has the `format` that the query
    names.
    """
    fields = schema_version_json_fields(version, by_id=by_id)
    kind_and_format = version.content.kind, call.text("format").lower()
    call.refuse("findTags")
    if kind_and_format[1] not in ("", "default", "resolved", "serialized"):
        raise unsupported_feature_error(
            f"the format '{kind_and_format[1][:50]}'", "use resolved, serialized or none"
        )
    is_resolved = kind_and_format == ("AVRO", "resolved") and bool(version.content.references)
    if is_resolved or kind_and_format == ("PROTOBUF", "serialized"):
        source = source_of(call.state, version.content)
        if is_resolved:
            require_read_on_references(call, version.content)
        try:
            with call.unlocked():
                schema = call.parser.parse(source)
                fields["schema"] = schema.resolved() if is_resolved else schema.serialized()
        except InvalidSchema as error:
            raise invalid_schema_error(error) from None
    return fields


def list_schema_types(call: RegistryRequest) -> HandlerResult:
    return HandlerResult(KINDS)


def list_contexts(call: RegistryRequest) -> HandlerResult:
    subjects = call.rights.permitted(Operation.DESCRIBE, [*call.state.subjects])
    names = sorted({DEFAULT_CONTEXT, *map(context_of, subjects)})
    return HandlerResult(
        call.page([name for name in names if name.startswith(call.text("contextPrefix"))])
    )


def list_subjects(call: RegistryRequest) -> HandlerResult:
    only_deleted, with_deleted = _deleted_only(call), call.query_flag("deleted")
    names = []
    for name in _filter_by_prefix(call, call.state.subjects):
        is_deleted = all(version.deleted for version in call.state.subjects[name].values())
        if is_deleted if only_deleted else with_deleted or not is_deleted:
            names.append(name)
    return HandlerResult(call.page(call.rights.permitted(Operation.DESCRIBE, names)))


def list_versions(call: RegistryRequest) -> HandlerResult:
    subject, only_deleted = call.subject(Operation.DESCRIBE), _deleted_only(call)
    versions = call.versions(subject, deleted=only_deleted or call.query_flag("deleted"))
    sign = -1 if call.query_flag("deletedAsNegative") else 1
    listed = call.page([version for version in versions if version.deleted or not only_deleted])
    return HandlerResult(
        [sign * version.version if version.deleted else version.version for version in listed]
    )


def list_schemas(call: RegistryRequest) -> HandlerResult:
    """List the schemas. With `aliases` in the query, the prefix also finds a subject by its
    aliases.
    """
    call.refuse("resourceType", "associationType", "lifecycle")
    aliases = _aliases(call) if call.query_flag("aliases") else {}
    subjects = sorted({*_filter_by_prefix(call, call.state.subjects), *aliases})
    matching_versions = []
    for subject in call.rights.permitted(Operation.READ, subjects):
        versions = call.state.versions(subject, deleted=call.query_flag("deleted"))
        matching_versions += versions[-1:] if call.query_flag("latestOnly") else versions
    if rule_type := call.text("ruleType"):
        matching_versions = [
            version
            for version in matching_versions
            if any(rule.get("type") == rule_type for _, rule in rules_of(version.content.rule_set))
        ]
    descriptions = [describe_version(call, version) for version in call.page(matching_versions)]
    for fields in descriptions:
        if fields["subject"] in aliases:
            fields["aliases"] = aliases[fields["subject"]]
    return HandlerResult(descriptions)


def _aliases(call: RegistryRequest) -> dict[str, list[str]]:
    """Return each subject's aliases that have the query's prefix and that the user may see."""
    state = call.state
    targets = {
        name: target for name in state.configs if name and (target := state.alias_target(name))
    }
    aliases_by_target: dict[str, list[str]] = {}
    for name in call.rights.permitted(Operation.DESCRIBE, _filter_by_prefix(call, targets)):
        aliases_by_target.setdefault(targets[name], []).append(name)
    return aliases_by_target


def get_version(call: RegistryRequest) -> HandlerResult:
    subject = call.subject(Operation.READ)
    return HandlerResult(
        describe_version(call, call.version(subject, deleted=call.query_flag("deleted")))
    )


def get_version_text(call: RegistryRequest) -> HandlerResult:
    return _schema_text_only(get_version(call))


def get_latest_version_by_metadata(call: RegistryRequest) -> HandlerResult:
    """Return the latest version that has all the given properties."""
    subject = call.subject(Operation.READ)
    keys, values = call.query.get("key", []), call.query.get("value", [])
    if len(keys) != len(values):
        raise RegistryError(Code.BAD_REQUEST, "each key needs one value")
    required_properties = [*zip(keys, values, strict=True)]
    for version in reversed(call.versions(subject, deleted=call.query_flag("deleted"))):
        properties = properties_of(version.content.metadata)
        # confluent-kafka-python encodes the keys and values twice.
        if all(
            properties.get(k) == v or properties.get(unquote(k)) == unquote(v)
            for k, v in required_properties
        ):
            return HandlerResult(describe_version(call, version))
    raise RegistryError(Code.SCHEMA_NOT_FOUND, "Schema not found")


def list_referrers(call: RegistryRequest) -> HandlerResult:
    version = call.version(call.subject(Operation.READ), deleted=True)
    referrers = call.state.referrers(version.subject, version.version)
    listed = (
        referrer for referrer in referrers if call.query_flag("deleted") or not referrer.deleted
    )
    visible_referrers = permitted_versions(call, Operation.DESCRIBE, listed)
    return HandlerResult(call.page(sorted({referrer.id for referrer in visible_referrers})))


def get_schema(call: RegistryRequest) -> HandlerResult:
    fields = describe_version(call, _versions_with_id(call)[0], by_id=True)
    if call.query_flag("fetchMaxId"):
        fields["maxId"] = call.state.last_id
    return HandlerResult(fields)


def get_schema_text(call: RegistryRequest) -> HandlerResult:
    return _schema_text_only(get_schema(call))


def list_subjects_of_id(call: RegistryRequest) -> HandlerResult:
    return HandlerResult(
        call.page(sorted({version.subject for version in _listed_versions_with_id(call)}))
    )


def list_versions_of_id(call: RegistryRequest) -> HandlerResult:
    pairs = sorted((version.subject, version.version) for version in _listed_versions_with_id(call))
    return HandlerResult(
        call.page([{"subject": name, "version": number} for name, number in pairs])
    )


def list_ids_of_guid(call: RegistryRequest) -> HandlerResult:
    pairs = sorted(
        {(context_of(version.subject), version.id) for version in _versions_with_id(call)}
    )
    return HandlerResult([{"context": context, "id": number} for context, number in pairs])


def permitted_versions(
    call: RegistryRequest, operation: Operation, versions: Iterable[Version]
) -> list[Version]:
    """Return the versions on whose subjects the user has the right `operation`."""
    versions = [*versions]
    subjects = {*call.rights.permitted(operation, [*{version.subject for version in versions}])}
    return [version for version in versions if version.subject in subjects]


def may_read_references(call: RegistryRequest, contents: list[Content]) -> bool:
    """Return whether the user may read the subjects of all direct and indirect references.

    Indirect references matter because error messages from parsing and compatibility checks can
    reveal their fields.
    """
    unvisited = [reference for content in contents for reference in content.references]
    visited: set[Reference] = set()
    while unvisited:
        if (reference := unvisited.pop()) not in visited:
            visited.add(reference)
            if target := call.state.version(reference.subject, reference.version):
                unvisited += target.content.references
    subjects = sorted({reference.subject for reference in visited})
    return len(call.rights.permitted(Operation.READ, subjects)) == len(subjects)


def require_read_on_references(call: RegistryRequest, content: Content) -> None:
    if content.references and not may_read_references(call, [content]):
        raise RegistryError(
            Code.FORBIDDEN,
            "You need the right 'read' on the subjects of all direct and indirect references.",
        )


def _versions_with_id(call: RegistryRequest) -> list[Version]:
    """Return the versions that the user may read, and that have the id or GUID in the path."""
    name = call.path.get("guid") or call.path["id"]
    if "guid" in call.path:
        versions = call.state.with_guid(name)
    else:
        number = parse_bounded_number(name)
        context = context_of(call.text("subject"))
        versions = [] if number is None else call.state.with_id(number, context)
    if not versions:
        raise RegistryError(Code.SCHEMA_NOT_FOUND, f"Schema {name} not found")
    if readable := permitted_versions(call, Operation.READ, versions):
        return readable
    try:
        call.rights.require(Operation.READ, versions[0].subject)  # logs the refusal
    except OttlaError:  # replace its message, which would reveal the subject
        message = (
            f"You need the right 'read' on a subject that has schema {name}. For the values of a "
            "topic, run `ottla acl allow User:USER read subject:TOPIC-value`"
        )
        raise RegistryError(Code.FORBIDDEN, message) from None
    return versions[:1]


def _listed_versions_with_id(call: RegistryRequest) -> list[Version]:
    return [
        version
        for version in _versions_with_id(call)
        if call.query_flag("deleted") or not version.deleted
    ]


def _filter_by_prefix(call: RegistryRequest, names: Iterable[str]) -> list[str]:
    """Return the names that have the query's `subjectPrefix`, sorted.

    `:*:` matches any context. Without a prefix, the names of all contexts are returned.
    """
    prefix = call.text("subjectPrefix")

    def spelled(name: str) -> str:
        if prefix.startswith(":*:"):
            return ":*:" + name.removeprefix(f":{context_of(name)}:")
        return ":.:" + name if prefix.startswith(":.:") and not name.startswith(":.") else name

    return sorted(name for name in names if spelled(name).startswith(prefix))


def _deleted_only(call: RegistryRequest) -> bool:
    return call.query_flag("deletedOnly") or call.query_flag(
        "deleted_only"
    )  # confluent-kafka-python's name


def _schema_text_only(outcome: HandlerResult) -> HandlerResult:
    return HandlerResult(outcome.response["schema"].encode(errors="backslashreplace"))
