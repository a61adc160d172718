"""The console's form that checks a schema's compatibility and registers the schema.

It sends the registry the requests that a client would send, in the user's name. The registry
therefore applies its usual rights, modes and compatibility rules, and writes the audit log.
"""

from __future__ import annotations

import hashlib
import json
import re
from typing import Any, Final
from urllib.parse import quote

from broker.http.site.messages import BODY_BYTES_MAX
from broker.http.site.problems import Problem
from broker.web.console.differences import diff_lines
from broker.web.console.page import (
    PageDeclaration,
    PageRequest,
    Redirect,
    TemplateView,
    link,
    parse_number,
)
from broker.web.console.schemas import SCHEMA_LINES_SHOWN_MAX
from broker.web.records.schemas import find_version, require_schemas_loaded
from broker.web.registry.settings import config_of
from ottla.core.security.acls import Operation, ResourceType
from ottla.schemas.readable import KIND_NAMES, readable
from ottla.schemas.state import references_of

_REFERENCE_LINE_PATTERN: Final = re.compile(r"([^=]++)=(.+?)(?::([0-9]{1,9}))?")


def show(request: PageRequest) -> TemplateView:
    """Show the form. With `subject` and `version` in the query, it begins as a copy of that
    version.
    """
    subject = request.query.get("subject")
    if request.form or not subject:
        return _view()
    version_number = parse_number(request.query.get("version", ""), "the version")
    version = find_version(request.user, request.shared.schemas, subject, version_number)
    references = (
        "{name}={subject}:{version}".format(**reference) for reference in references_of(version)
    )
    form = {
        "subject": subject,
        "kind": version.content.kind,
        "schema": readable(version.content.kind, version.content.text),
        "references": "\n".join(references),
    }
    return _view(form=form)


def check(request: PageRequest) -> TemplateView:
    """Show whether the form's schema is registered already, or else whether it is compatible."""
    subject, body = (
        _authorized_form_subject(request, Operation.READ),
        _registry_request_body(request),
    )
    checked = _fingerprint(request, subject, body)
    try:
        return _view(
            known=_post_to_registry(request, "/subjects/{}", subject, body), checked=checked
        )
    except Problem as problem:
        if problem.status != 404:
            raise
    compatibility_result = _post_to_registry(
        request, "/compatibility/subjects/{}/versions?verbose=true", subject, body
    )
    with request.shared.schemas.state() as state:
        latest, level = state.version(subject, -1), config_of(state, subject)["compatibilityLevel"]
    lines = []
    if latest is not None:
        old = readable(latest.content.kind, latest.content.text)
        new = readable(body["schemaType"], body["schema"])
        lines = diff_lines(old.split("\n"), new.split("\n"))[:SCHEMA_LINES_SHOWN_MAX]
    return _view(
        verdict=compatibility_result, latest=latest, level=level, lines=lines, checked=checked
    )


def register(request: PageRequest) -> TemplateView | Redirect:
    """Register the form's schema. If its check is outdated, show a new check instead."""
    subject = _authorized_form_subject(request, Operation.WRITE)
    body = _registry_request_body(request)
    checked_fields, _, checked_state = request.form.get("checked", "").partition(":")
    current_fields, _, current_state = _fingerprint(request, subject, body).partition(":")
    if checked_fields == current_fields and checked_state != current_state:
        view = check(request)
        if view.values["known"]:
            return view
        detail = "nothing was registered, because the result of the check has changed; review it"
        return _view(**view.values, problem=Problem(409, detail))
    with request.shared.schemas.state() as state:
        earlier_versions = {version.version for version in state.versions(subject)}
    registered = _post_to_registry(request, "/subjects/{}/versions", subject, body)
    if registered["version"] in earlier_versions:
        return _view(known=registered)
    if not request.user.may(Operation.READ, ResourceType.SUBJECT, subject):
        return Redirect(link("/schemas", q=subject, done="registered"))
    return Redirect(
        link("/schema", subject=subject, version=registered["version"], done="registered")
    )


def _view(**values: Any) -> TemplateView:
    defaults = {"kinds": KIND_NAMES, "known": None, "verdict": None, "checked": ""}
    return TemplateView("register.html", defaults | values)


def _fingerprint(request: PageRequest, subject: str, body: dict[str, Any]) -> str:
    """Return FIELDS:STATE, the hashes of the form and of the state that its check depends on."""
    with request.shared.schemas.state() as state:
        versions = [
            *state.versions(subject),
            *(state.version(used["subject"], used["version"]) for used in body["references"]),
        ]
        level = config_of(state, subject)["compatibilityLevel"]
    registry = (level, [version and (version.version, version.id) for version in versions])
    return ":".join(
        hashlib.sha256(repr(part).encode()).hexdigest() for part in ((subject, body), registry)
    )


def _authorized_form_subject(request: PageRequest, operation: Operation) -> str:
    """Return the form's subject, after checking the user's right.

    An alias is refused, so that the form changes only the subject that it names.
    """
    subject = request.form.get("subject", "")
    if not subject or subject != subject.strip():
        raise Problem(422, "enter a subject without spaces around it, such as orders-value")
    while subject.startswith(":.:"):  # the default context
        subject = subject.removeprefix(":.:")
    request.user.require(operation, ResourceType.SUBJECT, subject)
    require_schemas_loaded(request.user, request.shared.schemas)
    with request.shared.schemas.state() as state:
        if target := state.alias_target(subject):
            raise Problem(409, f"'{subject}' is an alias of '{target}'; enter that subject instead")
    return subject


def _registry_request_body(request: PageRequest) -> dict[str, Any]:
    references = []
    for line in filter(None, map(str.strip, request.form.get("references", "").splitlines())):
        if (line_match := _REFERENCE_LINE_PATTERN.fullmatch(line)) is None:
            raise Problem(
                422, f"'{line[:100]}' is no reference; write NAME=SUBJECT or NAME=SUBJECT:VERSION"
            )
        name, subject, version = (
            line_match[1].strip(),
            line_match[2].strip(),
            int(line_match[3] or -1),
        )
        references.append({"name": name, "subject": subject, "version": version})
    text = request.form.get("schema", "").replace("\r\n", "\n")  # as a browser sends line breaks
    return {"schema": text, "schemaType": request.form.get("kind", ""), "references": references}


def _post_to_registry(
    request: PageRequest, pattern: str, subject: str, body: dict[str, Any]
) -> Any:
    url = pattern.format(quote(subject, safe=""))
    data = json.dumps(body, ensure_ascii=False).encode()
    response = request.user.node.post_within_process(request.shared.serve_registry, url, data)
    assert isinstance(response.body, bytes)
    result = json.loads(response.body)
    if response.status != 200:
        raise Problem(response.status, result["message"])
    return result


PAGES: Final = (
    PageDeclaration(
        "/schemas/new", "schemas", show, {"check": check, "register": register}, BODY_BYTES_MAX
    ),
)
