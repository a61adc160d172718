"""`manage.py runlisteners`: `App.run` with Django's settings and models loaded."""

from __future__ import annotations

import pkgutil
from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError

from ottla.app.application import App
from ottla.core.system.logs import FORMATS, LEVELS

_OPTIONS = ("stop_timeout", "metrics_port", "metrics_host", "log_level", "log_format")


class Command(BaseCommand):
    help = "Run the listeners and the outbox of an Ottla app until SIGTERM or Ctrl-C."

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("app", metavar="MODULE:APP", help="for example shop.events:app")
        parser.add_argument("--stop-timeout", type=float, help="seconds for calls in progress")
        parser.add_argument("--metrics-port", type=int, help="serve /health and /metrics")
        parser.add_argument("--metrics-host", help="the address for --metrics-port")
        parser.add_argument("--log-level", choices=list(LEVELS))
        parser.add_argument("--log-format", choices=list(FORMATS))

    def handle(self, *_: Any, **options: Any) -> None:
        module, _colon, name = options["app"].partition(":")
        app = getattr(pkgutil.resolve_name(module), name or "app", None)
        if not isinstance(app, App):
            raise CommandError(f"{options['app']} is not an App; name one as in shop.events:app")
        app.run(**{name: options[name] for name in _OPTIONS if options[name] is not None})
