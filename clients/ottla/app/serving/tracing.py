"""Decides whether an application makes spans, without importing OpenTelemetry."""

from __future__ import annotations

import sys

from ottla.app.observer import Tracer


def configured_tracer(app: str) -> Tracer | None:
    """None unless the program has set a tracer provider.

    Many libraries install OpenTelemetry's API. Its spans cost time even if nothing records them.
    """
    if "opentelemetry.trace" not in sys.modules:
        return None
    from opentelemetry import trace

    idle = (trace.ProxyTracerProvider, trace.NoOpTracerProvider)
    if isinstance(trace.get_tracer_provider(), idle):
        return None
    from ottla.app.serving.spans import Spans

    return Spans(app)
