"""Restricts a query to the cluster that the viewer chose.

Three labels of the scrape targets identify a cluster. The chart's PodMonitor sets `job` and
`namespace`, a static configuration often only `job`, and a store for several sites adds `cluster`.
If the targets lack a label, its variable is empty, and the empty pattern matches the absent label.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

CLUSTER_LABELS: Final = ("job", "namespace", "cluster")
"""The labels that identify a cluster.

Each has a variable of the same name, whose choices depend on the variables before it.
"""

_SELECTOR: Final = re.compile(r"\b((?:ottla|process|python)_\w+|up)\b(?:\{([^}]*)\})?")


def restrict_to_cluster(expression: str, labels: Sequence[str] = CLUSTER_LABELS) -> str:
    """Return the expression with a matcher for each of `labels` in every selector."""
    matchers = [f'{label}=~"${label}"' for label in labels]

    def restrict(selector: re.Match[str]) -> str:
        metric, own_matchers = selector.groups()
        joined = ", ".join([*matchers, own_matchers] if own_matchers else matchers)
        return f"{metric}{{{joined}}}"

    return _SELECTOR.sub(restrict, expression)
