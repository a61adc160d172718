"""The schema registry's handlers that register a schema, look it up, or test its compatibility.

They follow Confluent's REST API. A handler changes nothing itself, but returns the records to
append to the schemas topic. That topic may also contain schemas that another registry, such as
Confluent's, has written in a different form.

`call.unlocked()` releases the lock on the registry's state around slow work.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Annotated, Any, Final

import msgspec

from broker.web.registry import contracts
from broker.web.registry.call import HandlerResult, RegistryRequest
from broker.web.registry.contracts import properties_of
from broker.web.registry.errors import (
    INCONCLUSIVE_ERRORS,
    Code,
    RegistryError,
    invalid_schema_error,
    unsupported_feature_error,
)
from broker.web.registry.parsing import SchemaSourceText, source_of
from broker.web.registry.reading import (
    describe_version,
    may_read_references,
    require_read_on_references,
)
from broker.web.registry.settings import check_writable, config_of, mode_of
from ottla.core.security.acls import Operation
from ottla.schemas.avro import AvroSchema
from ottla.schemas.formats import REFERENCES_MAX, Incompatibility, InvalidSchema, Schema
from ottla.schemas.json_schema import JsonSchema
from ottla.schemas.json_source import refuse_repeated_keys
from ottla.schemas.state import (
    ID_MAX,
    Content,
    Reference,
    Version,
    context_of,
    full_name,
    is_context,
)
lazy from ottla.schemas.json_schema_compatibility import incompatibilities
lazy from ottla.schemas.protobuf import ProtobufSchema

INCOMPATIBILITY_REASONS_MAX: Final = 20
"""The most reasons in one refusal."""
IMPORTED_ID_MAX: Final = 2_100_000_000
"""The highest id that can be imported (inclusive). Every new schema gets the highest id plus one,
so an import must leave ids free above its own.
"""

_RELAX_VALIDATION_HINT: Final = ' (the config "validateNewSchemas": false accepts this)'
_Number = Annotated[int, msgspec.Meta(le=ID_MAX)]


class _Reference(msgspec.Struct):
    name: str
    subject: str
    version: int


class _SchemaRequestBody(msgspec.Struct, rename="camel"):
    """The body of a request with a schema.

    Clients send null or 0 for a number that they leave out, or -1 for the id.
    """

    schema: str | None = None
    schema_type: str | None = None
    references: list[_Reference] | None = None
    metadata: dict[str, Any] | None = None
    rule_set: dict[str, Any] | None = None
    id: _Number | None = None
    version: _Number | None = None


_FIELD_NAMES_BY_LOWERCASE: Final = {
    field.encode_name.lower(): field.encode_name
    for field in msgspec.structs.fields(_SchemaRequestBody)
}


@dataclass(frozen=True, slots=True)
class _SubmittedSchema:
    """The schema of a request. `content` has the text that the registry would store."""

    content: Content
    source: SchemaSourceText
    """The parser's input, with the text as it was sent."""
    parsed: Schema | RegistryError
    """The parsed schema, or the parser's error.

    The error is raised only when the parsed schema is needed. Another registry may have stored a
    text that this parser rejects, and a look-up must still find that text.
    """
    normalize: bool
    config: dict[str, Any]

    def schema(self) -> Schema:
        """Return the parsed schema, or raise the parser's error."""
        if isinstance(self.parsed, RegistryError):
            raise self.parsed
        return self.parsed


def register(call: RegistryRequest) -> HandlerResult:
    """Return the version that has the schema already, or else the records of a new version."""
    subject, state, body = call.subject(Operation.WRITE), call.state, _decode_body(call)
    if call.query_flag("force"):
        raise unsupported_feature_error(
            "the parameter 'force'", "set the subject's compatibility to NONE"
        )
    if (is_context(subject) or is_context(subject + ":")) and subject not in state.subjects:
        raise RegistryError(Code.INVALID_SUBJECT, f"'{subject}' is a context; use :.CONTEXT:NAME.")
    submitted = _parse_submitted_schema(call, subject, body)
    # From here on, 0 means that the client has not chosen an id or a version number.
    schema_id, number = max(body.id or 0, 0), max(body.version or 0, 0)
    live_versions = state.versions(subject)
    candidates = live_versions[-1:] if body.version == -1 and not schema_id else live_versions
    candidates = [v for v in candidates if schema_id in (0, v.id) and number in (0, v.version)]
    if existing_version := _find_matching_version(call, submitted, candidates):
        return HandlerResult(describe_version(call, existing_version))
    submitted.schema()
    check_writable(state, subject)
    if mode_of(state, subject) == "IMPORT":
        content = _check_import(call, subject, submitted, schema_id, number)
    elif schema_id:
        raise RegistryError(
            Code.NOT_PERMITTED,
            f"Subject {subject} is not in import mode; leave out 'id', or set the mode IMPORT.",
        )
    else:
        if number not in (0, state.next_version(subject)):
            raise invalid_schema_error(
                f"the next version is {state.next_version(subject)}, not {number}"
            )
        submitted = _as_next_version(call, subject, submitted)
        content = submitted.content
        _validate_new_schema(call, submitted)
        if reasons := _incompatibilities(call, subject, submitted, live_versions):
            raise RegistryError(
                Code.INCOMPATIBLE,
                "Schema being registered is incompatible with an earlier schema for subject "
                f'"{subject}" (compatibility {config_of(state, subject)["compatibilityLevel"]}), '
                f"details: [{' | '.join(reasons)}]",
            )
        context = context_of(subject)
        ids_with_same_content = (
            v.id for v in state.with_content(content) if context_of(v.subject) == context
        )
        schema_id = next(ids_with_same_content, state.last_id + 1)
    number = number or state.next_version(subject)
    if max(schema_id, number) > ID_MAX:
        message = f"No id or version is left, because {ID_MAX} has been used."
        raise RegistryError(Code.NOT_PERMITTED, message)
    guid = state.guid_for(content)
    version = Version(subject, number, schema_id, guid, content, timestamp_ms=call.timestamp_ms)
    return HandlerResult(describe_version(call, version), state.version_records(version))


def look_up(call: RegistryRequest) -> HandlerResult:
    """Return the subject's version that has the schema. A live version wins over a deleted one."""
    subject, body = call.subject(Operation.READ), _decode_body(call)
    versions = call.versions(subject, deleted=call.query_flag("deleted"))
    versions.sort(key=lambda version: not version.deleted)
    body.metadata, body.rule_set = body.metadata or None, body.rule_set or None
    submitted = _parse_submitted_schema(call, subject, body)
    if existing_version := _find_matching_version(
        call, submitted, versions
    ) or _find_matching_version(call, submitted, versions, any_references=True):
        return HandlerResult(describe_version(call, existing_version))
    submitted.schema()
    raise RegistryError(Code.SCHEMA_NOT_FOUND, "Schema not found")


def check_compatibility(call: RegistryRequest) -> HandlerResult:
    """Check whether a schema is compatible with the version in the path.

    Without a version in the path, check it against the versions that a registration would use. A
    subject without versions accepts every schema.
    """
    subject = call.subject(Operation.READ)
    earlier = call.state.versions(subject)
    if "version" in call.path and (earlier or call.version_number() != -1):
        earlier = [call.version(subject)]
    submitted = _parse_submitted_schema(call, subject, _decode_body(call))
    existing_version = _find_matching_version(call, submitted, earlier)
    submitted = _as_next_version(call, subject, submitted)
    if existing_version is None:
        _validate_new_schema(call, submitted)
    # A stored text that this parser rejects cannot be compared, and counts as compatible.
    is_only_text = existing_version is not None and isinstance(submitted.parsed, Exception)
    reasons = [] if is_only_text else _incompatibilities(call, subject, submitted, earlier)
    details = {"messages": reasons} if call.query_flag("verbose") else {}
    return HandlerResult({"is_compatible": not reasons, **details})


def _decode_body(call: RegistryRequest) -> _SchemaRequestBody:
    """Decode the body, and refuse unsupported and misspelled fields.

    Other unknown fields are ignored, since programs send back the responses of any registry.
    """
    body, sent_fields = call.body(_SchemaRequestBody), call.body(dict[str, Any])
    for name in (name for name, value in sent_fields.items() if value):
        if name in ("schemaTagsToAdd", "schemaTagsToRemove", "propagateSchemaTags"):
            raise unsupported_feature_error(
                f"'{name}'", "write the tags into the schema or its metadata"
            )
        if (
            intended_name := _FIELD_NAMES_BY_LOWERCASE.get(name.lower().replace("_", ""), name)
        ) not in sent_fields:
            raise unsupported_feature_error(f"the field '{name[:100]}'", f"write '{intended_name}'")
    return body


def _parse_submitted_schema(
    call: RegistryRequest, subject: str, body: _SchemaRequestBody
) -> _SubmittedSchema:
    state = call.state
    if (
        not body.schema
        and (body.metadata, body.rule_set) != (None, None)
        and state.versions(subject)
    ):
        call.rights.require(Operation.READ, subject)
        content = call.versions(subject)[-1].content  # only the metadata or the rules change
    elif body.schema is None:
        raise invalid_schema_error(
            'the body has no field "schema"; send the schema as a string: {"schema": "..."}'
        )
    else:
        kind = (body.schema_type or "AVRO").upper()
        content = Content(
            kind, body.schema, _resolve_references(call, subject, body.references or [])
        )
    config = config_of(state, subject)
    normalize = call.query_flag("normalize") or config.get("normalize") is True
    source = source_of(state, content)
    require_read_on_references(call, content)
    parsed: Schema | RegistryError
    try:
        with call.unlocked():
            parsed = call.parser.parse(source)
            text = parsed.text(normalize)
    except INCONCLUSIVE_ERRORS as error:
        raise invalid_schema_error(error) from None
    except InvalidSchema as error:
        hint = "" if body.schema_type or not body.schema else " (without schemaType, it is AVRO)"
        parsed, text = invalid_schema_error(error, hint), content.text
    content = replace(
        content,
        text=text,
        references=tuple(sorted(content.references)) if normalize else content.references,
        metadata=content.metadata if body.metadata is None else body.metadata,
        rule_set=content.rule_set if body.rule_set is None else body.rule_set,
    )
    return _SubmittedSchema(content, source, parsed, normalize, config)


def _as_next_version(
    call: RegistryRequest, subject: str, submitted: _SubmittedSchema
) -> _SubmittedSchema:
    """Return the schema with the metadata and rules that the subject's next version would get."""
    latest, number = call.state.version(subject, -1), call.state.next_version(subject)
    return replace(
        submitted,
        content=contracts.with_inherited_metadata_and_rules(
            submitted.content, latest, submitted.config, number
        ),
    )


def _resolve_references(
    call: RegistryRequest, parent: str, given: list[_Reference]
) -> tuple[Reference, ...]:
    """Resolve each reference to a full subject name and a fixed version number.

    Otherwise a later version, or a changed alias, would change the meaning of the stored schema.
    """
    if len(given) > REFERENCES_MAX:
        raise invalid_schema_error(f"it has more than {REFERENCES_MAX} references")
    references_by_name: dict[str, Reference] = {}
    for sent in given:
        subject = full_name(sent.subject, parent)
        # If stored schemas already refer to this name and version, keep the name. Otherwise follow
        # an alias.
        if not call.state.referrers(subject, sent.version):
            subject = call.state.alias_target(subject) or subject
        call.rights.require(Operation.READ, subject)
        target = call.state.version(subject, sent.version)
        if target is None:
            raise invalid_schema_error(
                f"the reference '{sent.name}' needs version {sent.version} of subject "
                f"'{subject}', which does not exist; register that schema first"
            )
        reference = Reference(sent.name, subject, target.version)
        if references_by_name.setdefault(sent.name, reference) != reference:
            raise invalid_schema_error(f"two references have the name '{sent.name}'")
    return tuple(references_by_name.values())


def _find_matching_version(
    call: RegistryRequest,
    submitted: _SubmittedSchema,
    versions: list[Version],
    *,
    any_references: bool = False,
) -> Version | None:
    """Return the last of `versions` with the submitted text, or else with an equivalent schema.

    Equal schemas can differ in text. A generated Avro class sends its schema with all types inlined
    and without references. Another registry may have stored the text in another form, or with its
    keys in another order.
    """
    new = submitted.content
    is_avro = new.kind == "AVRO"
    candidates = []
    for version in reversed(versions):
        if version.content.kind == new.kind and contracts.metadata_and_rules_match(
            new, version, submitted.config
        ):
            has_same_references = {*version.content.references} == {*new.references}
            if has_same_references and version.content.text == new.text:
                return version
            if has_same_references or any_references or (is_avro and not new.references):
                candidates.append((version, source_of(call.state, version.content)))
    try:
        with call.unlocked():
            for version, source in candidates:
                stored = call.parser.identity(source)
                is_from_other_registry = version.timestamp_ms is None or not stored.is_canonical
                if (
                    is_avro
                    or submitted.normalize
                    or is_from_other_registry
                    or source.text == new.text
                ) and stored.digest == call.parser.identity(submitted.source).digest:
                    return version
    except INCONCLUSIVE_ERRORS as error:
        raise invalid_schema_error(error) from None
    return None


def _validate_new_schema(call: RegistryRequest, submitted: _SubmittedSchema) -> None:
    """Validate a schema that is new. Stored and imported schemas skip these checks."""
    schema, is_strict = submitted.schema(), submitted.config.get("validateNewSchemas") is not False
    texts = dict(source_of(call.state, submitted.content).references)
    for reference in submitted.content.references:
        target = call.state.version(reference.subject, reference.version)
        if target is None or target.deleted:
            raise invalid_schema_error(
                f"the reference '{reference.name}' needs version {reference.version} of subject "
                f"'{reference.subject}', which is deleted; refer to another version"
            )
        if is_strict and texts.get(reference.name, target.content.text) != target.content.text:
            raise invalid_schema_error(
                f"the reference '{reference.name}' has no effect, because an earlier reference "
                "uses another schema under that name; refer to the same version in both",
                _RELAX_VALIDATION_HINT,
            )
    if submitted.config.get("validateRules") is True:
        contracts.check_rules(submitted.content.rule_set)
    hint = ""
    try:
        with call.unlocked():
            schema.check(defaults=False)
            if is_strict:
                hint = _RELAX_VALIDATION_HINT
                schema.check()
                if schema.kind != "PROTOBUF":
                    refuse_repeated_keys(submitted.source.text)
    except InvalidSchema as error:
        raise invalid_schema_error(error, hint) from None


def _check_import(
    call: RegistryRequest, subject: str, submitted: _SubmittedSchema, schema_id: int, number: int
) -> Content:
    """Check an import, and return the content to store. An id or a version never changes its
    meaning.
    """
    if not schema_id:
        raise RegistryError(
            Code.NOT_PERMITTED,
            f"Subject {subject} is in import mode; send an 'id', or set the mode READWRITE.",
        )
    if schema_id > max(IMPORTED_ID_MAX, call.state.last_id):
        raise RegistryError(
            Code.NOT_PERMITTED,
            f"The id {schema_id} would leave too few ids for new schemas, which follow the "
            f"highest one; import an id up to {IMPORTED_ID_MAX:,}.",
        )
    existing_version = call.state.version(subject, number) if number else None
    if existing_version is not None and existing_version.id != schema_id:
        raise RegistryError(
            Code.NOT_PERMITTED,
            f"Version {number} of subject {subject} has the id {existing_version.id}; "
            "delete it permanently, or import another version.",
        )
    context = context_of(subject)
    versions_with_id = call.state.with_id(schema_id, context)
    if not versions_with_id or context_of(versions_with_id[0].subject) != context:
        given = submitted.content
        return replace(given, metadata=given.metadata or None, rule_set=given.rule_set or None)
    if _find_matching_version(call, submitted, versions_with_id[:1]) is None:
        raise RegistryError(
            Code.NOT_PERMITTED,
            f"Overwrite new schema with id {schema_id} is not permitted: it names another schema.",
        )
    return versions_with_id[0].content


def _incompatibilities(
    call: RegistryRequest, subject: str, submitted: _SubmittedSchema, earlier: list[Version]
) -> list[str]:
    """Return why the subject's compatibility level refuses the schema, latest version first."""
    config, schema = submitted.config, submitted.schema()
    latest = earlier[-1] if earlier else None
    direction, _, transitive = str(config["compatibilityLevel"]).upper().partition("_")
    if direction == "NONE":
        earlier = []
    if isinstance(group := config.get("compatibilityGroup"), str):
        group_value = properties_of(submitted.content.metadata).get(group)
        if group_value is not None:
            earlier = [
                v for v in earlier if properties_of(v.content.metadata).get(group) == group_value
            ]
    compared = earlier[::-1] if transitive else earlier[-1:]
    sources = [source_of(call.state, version.content) for version in compared]
    reasons: list[str] = []
    lenient = str(config.get("compatibilityPolicy")).upper() == "LENIENT"
    directions = {"BACKWARD": [False], "FORWARD": [True]}.get(direction, [False, True])
    newest: Schema | None = None
    with call.unlocked():
        if config.get("validateFields") is True:
            reasons += contracts.reserved_field_conflicts(schema, submitted.content, latest)
        for version, source in zip(compared, sources, strict=True):
            name = f"version {version.version}"
            try:
                old = call.parser.parse(source)
                newest = newest or old
                for forward in directions:
                    faults = _compare(schema, old, newest, forward=forward, lenient=lenient)
                    reasons += (fault.describe(name, forward=forward) for fault in faults)
            except INCONCLUSIVE_ERRORS as error:
                if reasons:  # The schema is already known to be incompatible.
                    break
                raise invalid_schema_error(error) from None
            except InvalidSchema as error:
                reasons.append(
                    f"{name} cannot be compared: {error}; delete it, or set the level NONE"
                )
            if len(reasons) >= INCOMPATIBILITY_REASONS_MAX:
                break
    if reasons and not (
        call.rights.permitted(Operation.READ, [subject])
        and may_read_references(call, [version.content for version in compared])
    ):
        return ["the reasons need the right 'read' on the subject and on those that it refers to"]
    return reasons[:INCOMPATIBILITY_REASONS_MAX]


def _compare(
    new: Schema, old: Schema, newest: Schema, *, forward: bool, lenient: bool
) -> list[Incompatibility]:
    """Compare a new schema with an old version. `newest` is the latest of the compared versions."""
    if isinstance(new, AvroSchema) and isinstance(old, AvroSchema):
        return new.version_incompatibilities(old, newest, forward=forward, lenient=lenient)
    # Compare the kind first, so that a registry without Protobuf schemas does not import protobuf.
    if (
        new.kind == "PROTOBUF"
        and isinstance(new, ProtobufSchema)
        and isinstance(old, ProtobufSchema)
    ):
        return new.version_incompatibilities(old, newest, forward=forward, lenient=lenient)
    reader, writer = (old, new) if forward else (new, old)
    faults = reader.incompatibilities(writer)
    if faults and lenient and isinstance(reader, JsonSchema) and isinstance(writer, JsonSchema):
        return incompatibilities(reader._graph(), writer._graph(), lenient=True)
    return faults
