"""The console's pages for quotas, users and ACLs. They need the same rights as Kafka's APIs.

The console calls ACLs *rights*. A *group* here is a group of users, not a consumer group. A user is
*cut off* if an administrator has revoked the user's access.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from dataclasses import astuple, dataclass, field
from datetime import timedelta
from operator import attrgetter
from typing import Final

from broker.http.site.messages import DescribeAccess
from broker.http.site.problems import Problem
from broker.web.console.page import PageDeclaration, PageRequest, Redirect, TemplateView, link
from ottla.client.administration import user_removal
from ottla.client.administration.user_removal import UserRemoval, describe_group_denials
from ottla.client.quotas import QuotaEntity
from ottla.core.security import acl_words
from ottla.core.security.accounts import keep_old_fault, user_name_fault
from ottla.core.security.acls import (
    GROUP_PREFIX,
    WILDCARD,
    Acl,
    AclFilter,
    AclPermission,
    Operation,
    ResourceType,
)
from ottla.core.security.authorization import EVERYONE, host_fault
from ottla.core.text.units import exact_bytes_text, parse_duration_ms

_CLUSTER_RESOURCE: Final = ResourceType.CLUSTER
_KEEP_RIGHTS: Final = "keep-rights"
"""The value of the query parameter `remove` with which a removed user's rights stay."""


def show_quotas(request: PageRequest) -> TemplateView:
    request.user.require(Operation.DESCRIBE_CONFIGS, _CLUSTER_RESOURCE)
    rows = [
        (str(entity), name, limit)
        for entity, limits in request.user.admin.describe_quotas(QuotaEntity({}))
        for name, limit in sorted(limits.items())
    ]
    page = request.paginate(
        rows, sortable={"For": lambda r: r[0], "Quota": lambda r: r[1], "#Limit": lambda r: r[2]}
    )
    return TemplateView("quotas.html", {"page": page, "limit_text": _limit_text})


def _limit_text(quota: str, limit: float) -> str:
    return f"{exact_bytes_text(limit)}/s" if quota.endswith("byte_rate") else f"{limit:,.15g}"


@dataclass(slots=True)
class _UserRow:
    name: str
    mechanisms: list[str] = field(default_factory=list)
    """The user's SCRAM mechanisms. The list is empty for a user without a password."""
    groups: list[str] = field(default_factory=list)
    is_cut_off: bool = False


def show_users(request: PageRequest) -> TemplateView:
    user, search_text = request.user, request.query.get("q", "").strip().lower()
    user.require(Operation.DESCRIBE, _CLUSTER_RESOURCE)
    rows = {
        description.name: _UserRow(
            description.name, sorted(mechanism.sasl_name for mechanism in description.iterations)
        )
        for description in user.admin.describe_users()
    }
    for account in user.admin.describe_accounts():
        if account.groups or account.is_cut_off:
            row = rows.setdefault(account.name, _UserRow(account.name))
            row.groups, row.is_cut_off = sorted(account.groups), account.is_cut_off
    matching = [
        row
        for row in rows.values()
        if any(search_text in name.lower() for name in (row.name, *row.groups))
    ]
    page = request.paginate(matching, sortable={"User": attrgetter("name")})
    may_change, removal = user.may(Operation.ALTER, _CLUSTER_RESOURCE), None
    edited = rows.get(request.query.get("edit", ""))
    if may_change and edited and edited.mechanisms and "remove" in request.query:
        removal = _plan_removal(request, edited.name)
    denials = []
    if may_change and edited and request.query.get("leave") in edited.groups:
        denials = describe_group_denials(user.admin.cluster, [request.query["leave"]])
    plan_id = _removal_id(removal) if removal else _plan_id(denials)
    values = {"page": page, "may_change": may_change, "removal": removal, "plan_id": plan_id}
    return TemplateView("users.html", {**values, "denials": [*map(acl_words.command, denials)]})


def add_user(request: PageRequest) -> Redirect:
    name = _user_name_from_form(request, "name")
    if fault := user_name_fault(name):
        raise Problem(422, fault)
    if request.user.admin.describe_users([name]):
        raise Problem(409, f"user '{name}' exists already; 'Edit' in its row changes the password")
    request.user.admin.set_password(name, _new_password(request))
    return Redirect(link("/users", done="user-added"))


def change_password(request: PageRequest) -> Redirect:
    name, password = _user_name_from_query(request), _new_password(request)
    request.user.admin.set_password(name, password, keep_old=keep_old_from_form(request))
    return Redirect(request.link(edit=None, done="changed"))


def keep_old_from_form(request: PageRequest) -> timedelta | None:
    """Return how long the old password keeps working, or None if the field is empty."""
    if not (text := request.form.get("keep_old", "").strip()):
        return None
    duration_ms = parse_duration_ms(text)
    if duration_ms is None:
        raise Problem(422, "enter a duration such as 30m or 24h for the old password, or nothing")
    if fault := keep_old_fault(duration_ms):
        raise Problem(422, fault)
    return timedelta(milliseconds=duration_ms)


def remove_user(request: PageRequest) -> Redirect:
    name = _user_name_from_query(request)
    if request.user.principal == f"User:{name}":
        raise Problem(422, f"you are logged in as '{name}'; log in as another user to remove it")
    if "confirm" not in request.form:
        raise Problem(422, "confirm that the user is to be removed; nothing was changed")
    removal = _plan_removal(request, name)
    _check_plan_was_shown(request, _removal_id(removal))
    user_removal.remove_user(request.user.admin.cluster, removal)
    return Redirect(request.link(edit=None, remove=None, done="user-removed"))


def _plan_removal(request: PageRequest, name: str) -> UserRemoval:
    keep_rights = request.query.get("remove") == _KEEP_RIGHTS
    return request.user.admin.remove_user(name, keep_rights=keep_rights, validate_only=True)


def _removal_id(removal: UserRemoval) -> str:
    return _plan_id([*removal.removes, *removal.stays])


def _plan_id(lines: Iterable[object]) -> str:
    """Return a hash of the lines of a plan. Brokers may list them in different orders."""
    return hashlib.sha256(ascii(sorted(map(ascii, lines))).encode()).hexdigest()[:32]


def _check_plan_was_shown(request: PageRequest, plan_id: str) -> None:
    """Raise Problem 409 unless the form confirms this plan. The page then shows the new plan."""
    if request.form.get("plan") != plan_id:
        raise Problem(409, "the plan has changed, so nothing was done; check the new plan below")


def add_user_to_group(request: PageRequest) -> Redirect:
    """Add a user to a group. The user needs no password: it may log in with a certificate or a
    token.
    """
    name = _user_name_from_form(request, "member")
    group = request.form.get("group", "").strip()
    request.user.admin.alter_user_groups(name, add=[group])
    return Redirect(link("/users", q=name, done="changed"))


def remove_user_from_group(request: PageRequest) -> Redirect:
    name, group = request.query.get("edit", ""), request.form.get("group", "")
    if request.user.principal == f"User:{name}":
        super_principals = request.user.node.call(DescribeAccess()).super_principals or ()
        if f"Group:{group}" in super_principals and request.user.principal not in super_principals:
            raise Problem(
                422, f"'{group}' makes you a super user; another administrator can take you out"
            )
    admin = request.user.admin
    denials = describe_group_denials(admin.cluster, [group.removeprefix("Group:")])
    if "confirm" in request.form:
        _check_plan_was_shown(request, _plan_id(denials))
    elif denials:
        return Redirect(request.link(leave=group))  # that page names the denials, and asks
    admin.alter_user_groups(name, remove=[group])
    return Redirect(request.link(edit=None, leave=None, done="changed"))


def _user_name_from_form(request: PageRequest, field_name: str) -> str:
    name = request.form.get(field_name, "").strip()
    if not name or name.startswith("User:"):
        raise Problem(422, "enter the name with which the user logs in, without 'User:'")
    if name.lower().startswith("group:"):
        raise Problem(422, "enter the name of a user, not of a group")
    return name


def _user_name_from_query(request: PageRequest) -> str:
    """Return the name of the user that is being edited.

    The name is in the query, because a browser changes line ends in the fields of a form.
    """
    name = request.query.get("edit", "")
    if not name or not request.user.admin.describe_users([name]):
        raise Problem(404, f"there is no user '{name}'")
    return name


def _new_password(request: PageRequest) -> str:
    password = request.form.get("password", "")
    if password != request.form.get("again", ""):
        raise Problem(422, "the two passwords differ; nothing was changed")
    return password


def show_acls(request: PageRequest) -> TemplateView:
    """List the ACLs. With the query's `of`, list those that apply to that user or group."""
    user, search_text = request.user, request.query.get("q", "").strip().lower()
    rules = user.node.call(DescribeAccess())
    acls = [] if rules.allows_all else user.admin.describe_acls()
    principals, is_cut_off = [], False
    if principal := request.query.get("of"):
        principals = [principal]
        if principal.startswith("User:"):
            for account in user.admin.describe_accounts([principal.removeprefix("User:")]):
                principals += [GROUP_PREFIX + group for group in sorted(account.groups)]
                is_cut_off = account.is_cut_off
        applicable = {*principals, EVERYONE}
        acls = [acl for acl in acls if acl.principal in applicable]
    entries = [
        acl
        for acl in acls
        if search_text in acl.principal.lower() or search_text in acl.name.lower()
    ]
    page = request.paginate(
        entries,
        sortable={
            "Principal": attrgetter("principal", "resource", "name", "operation"),
            "Permission": attrgetter("permission.name"),
            "Operation": attrgetter("operation.name"),
            "Resource": attrgetter("resource.name"),
            "Name": attrgetter("name"),
        },
    )
    may_change = not rules.allows_all and user.may(Operation.ALTER, _CLUSTER_RESOURCE)
    values = {"page": page, "rules": rules, "may_change": may_change, "id_of": _acl_id}
    return TemplateView(
        "rights.html", {**values, "principals": principals, "is_cut_off": is_cut_off}
    )


def create_acls(request: PageRequest) -> Redirect:
    """Create the ACLs that the form describes. Its fields mean the same as in `ottla acl`."""
    form = {name: text.strip() for name, text in request.form.items()}
    operations, host = form.get("operation", ""), form.get("host") or WILDCARD
    permission = {"allow": AclPermission.ALLOW, "deny": AclPermission.DENY}.get(
        form.get("permission", "")
    )
    if permission is None:
        raise Problem(422, "choose allow or deny")
    if permission is AclPermission.DENY and operations in (acl_words.PRODUCE, acl_words.CONSUME):
        raise Problem(422, "deny single operations, such as write or read")
    if not form.get("name") and form.get("resource") != "cluster":
        raise Problem(422, "enter the name of the resource, or * for all of them")
    if fault := host_fault(host):
        raise Problem(422, fault)
    try:
        principal = acl_words.parse_principal(form.get("principal", ""))
        resource = acl_words.parse_resource(f"{form.get('resource', '')}:{form.get('name', '')}")
        entries = acl_words.entries(
            permission, principal, operations, [resource], [host], prefix="prefix" in form
        )
    except ValueError as error:
        raise Problem(422, str(error)) from None
    if resource.name != WILDCARD and resource.name.endswith(WILDCARD):
        raise Problem(422, "only * alone is a wildcard; leave it out, and choose 'As a prefix'")
    if reason := next(filter(None, map(acl_words.never_matches, entries)), None):
        raise Problem(422, reason)
    request.user.admin.create_acls(entries)
    return Redirect(link("/rights", q=principal, done="changed"))


def delete_acl(request: PageRequest) -> Redirect:
    admin = request.user.admin
    matching = [acl for acl in admin.describe_acls() if _acl_id(acl) == request.query.get("edit")]
    if not matching:
        raise Problem(404, "this entry does not exist any more")
    admin.delete_acls([AclFilter(*astuple(acl)) for acl in matching])
    return Redirect(request.link(edit=None, done="right-deleted"))


def _acl_id(entry: Acl) -> str:
    """Return a hash that identifies an ACL in a URL."""
    return hashlib.sha256(ascii(entry).encode()).hexdigest()[:32]


PAGES: Final = (
    PageDeclaration("/quotas", "quotas", show_quotas),
    PageDeclaration(
        "/users",
        "users",
        show_users,
        {
            "add": add_user,
            "password": change_password,
            "remove": remove_user,
            "join": add_user_to_group,
            "leave": remove_user_from_group,
        },
    ),
    PageDeclaration("/rights", "rights", show_acls, {"add": create_acls, "remove": delete_acl}),
)
