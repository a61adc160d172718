"""The console's page of a topic's settings, and the parsing of settings in its forms."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from broker.http.site.problems import Problem
from broker.web import topics
from broker.web.console.page import PageDeclaration, PageRequest, Redirect, TemplateView
from broker.web.stale_plans import refuse_stale_form
from ottla.client.inspection.plan_basis import basis_of
from ottla.client.model import TopicDescription
from ottla.core.security.acls import Operation, ResourceType
from ottla.core.text.units import setting_text, setting_value

CREATION_FORM_SETTINGS: Final = (
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "min.insync.replicas",
)
"""The settings that have their own fields in the form for a new topic."""
_RETENTION_EXAMPLES: Final = {"retention.ms": ("d", "ms"), "retention.bytes": ("GB", "B")}
"""For each retention setting: (the unit that a user probably means, the setting's own unit)."""
_EASILY_MISREAD: Final = re.compile(r"[0-9][0-9,.]*\s*m?", re.IGNORECASE)
"""A number without a unit, or with "m", which is minutes and not months."""


def parse_new_topic_settings(form: Mapping[str, str]) -> dict[str, str]:
    """Return a new topic's settings. A retention that is easily misread needs a confirmation."""
    pairs = [(name, form[name]) for name in CREATION_FORM_SETTINGS if form.get(name, "").strip()]
    for line in filter(str.strip, form.get("settings", "").splitlines()):
        name, equals, value = line.partition("=")
        if not equals:
            raise Problem(422, f"write each setting as name=value, not '{line.strip()}'")
        pairs.append((name.strip(), value))
    settings: dict[str, str] = {}
    for name, value in pairs:
        if name in settings:
            raise Problem(422, f"{name} is given twice")
        settings[name] = _require_retention_unit(name, value)
    readings = [
        f"{name}={text} means {_value_text(name, setting_value(name, text))}"
        for name, text in settings.items()
        if name in _RETENTION_EXAMPLES and _EASILY_MISREAD.fullmatch(text)
    ]
    if readings:
        advice = "records beyond that are removed for good, so confirm it, or write another unit"
        _require_confirmation(form, f"the setting {', and '.join(readings)}; {advice}")
    return settings


def _require_retention_unit(name: str, text: str) -> str:
    """Return the stripped value, and refuse a short retention value without a unit.

    A user who sees "7 d" and types "14" would otherwise delete all records older than 14 ms.
    """
    text = text.strip()
    if name in _RETENTION_EXAMPLES and text.isdecimal() and len(text) <= 3:
        likely, base = _RETENTION_EXAMPLES[name]
        raise Problem(
            422, f"add a unit to {text} for {name}, as in '{text} {likely}' or '{text} {base}'"
        )
    return text


def show(request: PageRequest) -> TemplateView:
    user, search_text = request.user, request.query.get("q", "").strip().lower()
    topic = user.topic(request.path["topic"])
    user.require(Operation.DESCRIBE_CONFIGS, ResourceType.TOPIC, topic.name)
    entries = sorted(
        (
            entry
            for entry in topics.settings_of(user, topic.name) or ()
            if search_text in entry.name
        ),
        key=lambda entry: (entry.source != "topic", entry.name not in CREATION_FORM_SETTINGS),
    )
    may_change = user.may(Operation.ALTER_CONFIGS, ResourceType.TOPIC, topic.name)
    values = {"topic": topic, "entries": entries, "may_change": may_change}
    return TemplateView("settings.html", {**values, "basis": basis_of([topic])})


def change(request: PageRequest) -> Redirect:
    topic, name = shown_topic(request), request.form.get("name", "")
    _refuse_changed_setting(request, topic.name, name)
    value = (
        None
        if "restore" in request.form
        else _require_retention_unit(name, request.form.get("value", ""))
    )
    if value == "":
        raise Problem(422, "enter a value, or restore the default")
    _require_confirmation(request.form, _removal_question(request, name, value))
    topics.change_settings(request.user, topic.name, {name: value})
    return Redirect(request.link(edit=None, done="changed"))


def shown_topic(request: PageRequest) -> TopicDescription:
    """Return the topic of a form. Raises Problem 409 if it differs from what the form showed."""
    topic = request.user.topic(request.path["topic"])
    if basis := request.form.get("basis"):
        refuse_stale_form(request.user, basis, "nothing is changed", "check the topic below")
    return topic


def _refuse_changed_setting(request: PageRequest, topic: str, name: str) -> None:
    """Raise Problem 409 if the setting has another value than the form showed."""
    if "shown" not in request.form:
        return
    for entry in topics.settings_of(request.user, topic) or ():
        if entry.name == name and (entry.value or "") != request.form["shown"]:
            current = _value_text(name, entry.value) if entry.value else "an empty value"
            raise Problem(
                409,
                f"nothing is changed, because {name} was set to {current} after this form was "
                "opened; send the form again to replace that value, or cancel",
            )


def _require_confirmation(form: Mapping[str, str], question: str | None) -> None:
    """Ask `question`, unless the user has confirmed exactly this question.

    A question names the values, so it is asked again if the form or the topic has changed since.
    """
    if question is not None and form.get("confirm") != question:
        raise Problem(409, question, "CONFIRMATION_NEEDED")


def _value_text(name: str, value: str) -> str:
    """Format a value exactly, but never as thousands of milliseconds."""
    text = setting_text(name, value)
    if text.endswith(" ms") and int(value) > 1_000:
        return f"{int(value) // 1_000}.{int(value) % 1_000:03}".rstrip("0") + " s"
    return text


def _removal_question(request: PageRequest, name: str, text: str | None) -> str | None:
    """Return a question if the change could delete records that the current setting keeps."""
    if name not in (*_RETENTION_EXAMPLES, "cleanup.policy"):
        return None
    user, topic = request.user, request.path["topic"]
    topics.change_settings(user, topic, {name: text}, validate_only=True)
    entry = next(
        (setting for setting in topics.settings_of(user, topic) or () if setting.name == name), None
    )
    if entry is None or entry.value is None:
        return None
    if text is not None:
        new_value = setting_value(name, text)
    else:
        inherited = (value for _, value, source in entry.synonyms if source != "topic")
        new_value = next(inherited, None) or entry.value
    if name == "cleanup.policy":
        removes_records = any(
            word in new_value and word not in entry.value for word in ("compact", "delete")
        )
    else:
        # A negative retention is unlimited. Records can be lost if the new limit is lower.
        removes_records = int(new_value) >= 0 and not 0 <= int(entry.value) <= int(new_value)
    if not removes_records:
        return None
    return (
        f"a change of {name} from {_value_text(name, entry.value)} to "
        f"{_value_text(name, new_value)} can remove records for good; confirm it, or cancel"
    )


PAGES: Final = (PageDeclaration("/topics/{topic}/settings", "topics", show, {"change": change}),)
