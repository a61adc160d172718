"""Routes the web console's requests, and handles login, CSRF tokens, rendering and errors.

This code runs in the broker's web process. The node has already authenticated the request, and
`exchange.call` asks the node for anything else, such as a new session.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl, quote, unquote

from broker.http.site.messages import (
    SIGN_ON_CALLBACK_PATH,
    BeginSignOn,
    FinishSignOn,
    LogIn,
    LogOut,
    Settings,
)
from broker.http.site.problems import EXPECTED_ERRORS, Problem, problem_from_exception
from broker.web.console import (
    access,
    audit,
    brokers,
    clients,
    consoles,
    dead_letters,
    deleted_topics,
    groups,
    mirrors,
    overview,
    own_password,
    records,
    registering,
    schemas,
    topic_settings,
    topics,
    transactions,
)
from broker.web.console.menu import forbidden_sections
from broker.web.console.multipart import parse_multipart
from broker.web.console.page import (
    FORM_BYTES_MAX,
    ConsoleServices,
    Download,
    PageDeclaration,
    PageRequest,
    PageResult,
    Redirect,
    TemplateView,
    link,
    set_base_path,
)
from broker.web.console.rendering import Renderer
from broker.web.console.submissions import Submissions
from broker.web.exchange import ConcurrencyLimit, Exchange, Response, Router
from broker.web.records.schemas import Schemas
from broker.web.records.writing import IdempotentRecordWriter
from broker.web.user_request import UserRequestPool
from ottla.core.text.units import bytes_text

CONCURRENT_PAGES_PER_USER_MAX: Final = 16
"""The most pages that are rendered for one user at once."""
CLIENT_ID: Final = "ottla-console"
FORM_FIELDS_MAX: Final = 50
PAGES: Final = (
    *overview.PAGES,
    *topics.PAGES,
    *deleted_topics.PAGES,
    *topic_settings.PAGES,
    *records.PAGES,
    *schemas.PAGES,
    *registering.PAGES,
    *groups.PAGES,
    *dead_letters.PAGES,
    *brokers.PAGES,
    *clients.PAGES,
    *consoles.PAGES,
    *mirrors.PAGES,
    *transactions.PAGES,
    *access.PAGES,
    *own_password.PAGES,
    *audit.PAGES,
)
_MEDIA_TYPES: Final = {".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}
_SIGN_ON_PATH: Final = "/login/provider"
_INVALID_FORM_TOKEN_MESSAGE: Final = (
    "the form has expired, or comes from another site; reload the page and send it again"
)


class Console:
    def __init__(
        self,
        settings: Settings,
        writer: IdempotentRecordWriter,
        serve_registry: Callable[[Exchange], None],
    ) -> None:
        set_base_path(settings.base_path)
        self._settings = settings
        self._shared = ConsoleServices(
            settings, Schemas(settings.schemas_topic), writer, serve_registry
        )
        self._user_pool = UserRequestPool(CLIENT_ID)
        self._page_limit = ConcurrencyLimit(CONCURRENT_PAGES_PER_USER_MAX, "pages")
        self._renderer = Renderer()
        self._submissions = Submissions()
        self._router = Router((link(page.path), page) for page in PAGES)
        static = Path(__file__).parent / "static"
        self._static = {
            link(f"/static/{path.name}"): Response(path.read_bytes(), _MEDIA_TYPES[path.suffix])
            for path in static.iterdir()
            if path.suffix in _MEDIA_TYPES
        }

    def serve(self, exchange: Exchange) -> None:
        request = exchange.request
        request.path = self._settings.base_path + request.path  # as the browser sees it
        try:
            if request.method not in ("GET", "HEAD", "POST"):
                raise Problem(405, "the console accepts only GET and POST")
            if request.path in self._static:
                exchange.respond(self._static[request.path])
            elif request.path in (link("/login"), link(_SIGN_ON_PATH), link(SIGN_ON_CALLBACK_PATH)):
                exchange.respond(self._log_in(exchange))
            elif request.path == link("/logout") and request.method == "POST":
                if request.principal is not None:
                    _parse_form(exchange)
                exchange.call(LogOut())
                exchange.respond(_redirect(link("/login")))
            else:
                self._serve_page(exchange)
        except EXPECTED_ERRORS as error:
            problem = problem_from_exception(error)
            view = TemplateView("problem.html", {"title": problem.title})
            exchange.respond(self._html(exchange, view, "", problem))

    def _serve_page(self, exchange: Exchange) -> None:
        request = exchange.request
        # A route is (page, percent-encoded path parameters by name).
        route = self._router.find(request.path)
        if route is None:
            raise Problem(404, "there is no such page")
        if request.principal is None:
            next_url = f"{request.path}?{request.query.decode('latin-1')}".removesuffix("?")
            exchange.respond(_redirect(link("/login", next=next_url)))
            return
        form = _parse_form(exchange, route[0].form_bytes_max) if request.method == "POST" else {}
        path = {name: unquote(text) for name, text in route[1].items()}
        with self._page_limit.acquire(request), self._user_pool.borrow(exchange) as user:
            query = _parse_urlencoded(request.query)
            page_request = PageRequest(user, self._shared, request.path, path, query, form)
            exchange.respond(self._respond(exchange, route[0], page_request))

    def _respond(
        self, exchange: Exchange, page: PageDeclaration, page_request: PageRequest
    ) -> Response:
        """Run the action of a posted form. If there is none or it fails, show the page."""
        request = exchange.request
        result: PageResult | None = None
        problem = None
        if request.method == "POST":
            action = page.actions.get(page_request.form.get("action", ""))
            if action is None:
                raise Problem(400, "this page has no such form")
            try:
                if "submission" in page_request.form:
                    result = self._submissions.run_once(page_request, action)
                else:  # a script's form, which has no random field
                    result = action(page_request)
            except EXPECTED_ERRORS as error:
                problem = problem_from_exception(error)
        try:
            result = result or page.show(page_request)
        except EXPECTED_ERRORS:
            # An overload fails both. Only the action's error says whether a change was made.
            if problem is not None and problem.status == 503:
                raise problem from None
            raise
        match result:
            case Redirect(url):
                return _redirect(url)
            case Download(data, file_name):
                headers = {"content-disposition": f'attachment; filename="{file_name}"'}
                return Response(data, "application/octet-stream", headers=headers)
            case TemplateView(template, values):
                values = {"request": page_request, "form": page_request.form, **values}
                values["form_bytes_max"] = page.form_bytes_max
                return self._html(exchange, TemplateView(template, values), page.section, problem)

    def _html(
        self, exchange: Exchange, view: TemplateView, section: str, problem: Problem | None = None
    ) -> Response:
        request = exchange.request
        values: dict[str, Any] = {
            "section": section,
            "forbidden_sections": lambda: forbidden_sections(exchange, self._settings),
            "form_bytes_max": FORM_BYTES_MAX,
            "node_id": self._settings.node_id,
            "principal": request.principal if self._settings.needs_login else None,
            "login_groups": sorted(request.groups),
            "read_only": self._settings.read_only,
            "has_session": request.has_session,
            "is_inside": request.principal is not None,
            "has_controller": request.has_controller,
            "token": request.form_token,
            "problem": problem,
            "done": dict(parse_qsl(request.query.decode("latin-1"))).get("done"),
            **view.values,
        }
        shown_problem: Problem | None = values["problem"]
        status = 200 if shown_problem is None else shown_problem.status
        if status == 401:  # A 401 would make the browser open its own password dialog.
            status = 403
        return Response(self._renderer.render(view.template, values), "text/html", status)

    def _log_in(self, exchange: Exchange) -> Response:
        """Serve the login form, the start of single sign-on, or the return from the provider."""
        request = exchange.request
        target = _safe_redirect_target(_parse_urlencoded(request.query).get("next", ""))
        form: Mapping[str, str] = {}
        if request.path != link(SIGN_ON_CALLBACK_PATH) and request.principal is not None:
            return _redirect(target)
        problem = None
        try:
            if request.path == link(SIGN_ON_CALLBACK_PATH):
                return _redirect(_safe_redirect_target(exchange.call(FinishSignOn())))
            if request.path == link(_SIGN_ON_PATH):
                return _redirect(exchange.call(BeginSignOn(target)))
            if request.method == "POST":
                form = _parse_form(exchange)
                user, password = form.get("user", ""), form.get("password", "")
                token = form.get("bearer", "").strip()
                if not token and not (user and password):
                    raise Problem(422, "enter your user and your password")
                exchange.call(LogIn(user, password, token))
                return _redirect(target)
        except Problem as error:
            if request.principal is not None:  # the Back button has repeated a finished login
                return _redirect(target)
            problem = error
        values = {"logins": self._settings, "user": form.get("user", ""), "target": target}
        return self._html(exchange, TemplateView("login.html", values), "", problem)


def _safe_redirect_target(url: str) -> str:
    """Return `url` if it is a page of the console, or else the start page.

    A login must not redirect to another site.
    """
    segments = unquote(url.partition("?")[0]).replace("\\", "/").split("/")
    return url if url.startswith(link("/")) and ".." not in segments else link("/")


def _redirect(url: str) -> Response:
    return Response(status=303, headers={"location": quote(url, safe=":/%#?=@[]!$&'()*+,;")})


def _parse_form(exchange: Exchange, bytes_max: int = FORM_BYTES_MAX) -> Mapping[str, str]:
    """Parse a form. Raises Problem 413 if it is too large, and 403 if its CSRF token is wrong."""
    body = exchange.request.body
    if len(body) > bytes_max:
        raise Problem(
            413,
            f"the form has {bytes_text(len(body))} as the browser encodes it, and this page "
            f"accepts {bytes_text(bytes_max)}; nothing was changed, so go back and shorten it",
        )
    form = parse_multipart(exchange.request.headers.get("content-type", ""), body, FORM_FIELDS_MAX)
    if form is None:
        form = _parse_urlencoded(body)
    if not hmac.compare_digest(
        form.get("token", "").encode(), exchange.request.form_token.encode()
    ):
        raise Problem(403, _INVALID_FORM_TOKEN_MESSAGE)
    return form


def _parse_urlencoded(data: bytes) -> dict[str, str]:
    try:
        text = data.decode(errors="replace")
        return dict(parse_qsl(text, keep_blank_values=True, max_num_fields=FORM_FIELDS_MAX))
    except ValueError:
        raise Problem(400, f"the request has more than {FORM_FIELDS_MAX} fields") from None
