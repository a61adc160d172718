"""The page on which users change their own password. It needs no right."""

from __future__ import annotations

from typing import Final

from broker.http.site.problems import Problem
from broker.web.console.access import keep_old_from_form
from broker.web.console.page import PageDeclaration, PageRequest, Redirect, TemplateView, link


def show(request: PageRequest) -> TemplateView:
    accounts = request.user.admin.describe_accounts([_user_name(request)])
    return TemplateView(
        "password.html", {"has_password": any(account.iterations for account in accounts)}
    )


def change(request: PageRequest) -> Redirect:
    form = request.form
    if form.get("password", "") != form.get("again", ""):
        raise Problem(422, "the two new passwords differ; nothing was changed")
    keep_old = keep_old_from_form(request)
    request.user.admin.change_password(
        _user_name(request), form.get("current", ""), form.get("password", ""), keep_old=keep_old
    )
    if keep_old:  # the session continues
        return Redirect(link("/password", done="changed"))
    return Redirect(link("/login", done="password-changed"))


def _user_name(request: PageRequest) -> str:
    return request.user.principal.removeprefix("User:")


PAGES: Final = (PageDeclaration("/password", "", show, {"change": change}),)
