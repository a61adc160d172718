"""Regular expressions from users, in RE2's syntax, which matches in linear time.

Kafka's broker uses the same syntax (RE2/J). It has no back references and no look-around.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import re2

from ottla.core.configs.client_metrics_configs import match_entries

_RE2_OPTIONS: Final = re2.Options()
_RE2_OPTIONS.max_mem = 1 << 20
_RE2_OPTIONS.log_errors = False


def compile_regex(text: str) -> Any:
    """Compile `text` to an object with `fullmatch`. Raises ValueError with the reason if it is
    invalid.
    """
    try:
        return re2.compile(text, options=_RE2_OPTIONS)
    except re2.error as error:
        reason = error.args[0] if error.args else b""
        message = reason.decode("utf-8", "replace") if isinstance(reason, bytes) else str(reason)
        raise ValueError(message) from None


# The setting `match` of a subscription to client metrics, in RE2's syntax. Pure.
#
# Controllers validate it, and brokers apply it. RE2 matches in linear time. As in the expressions
# of consumer groups, there are no back references and no look-around. Kafka accepts Java's
# expressions here, because its administrators write them.


class SubscriptionMatcher:
    """Tests whether a subscription to client metrics (KIP-714) applies to a client."""

    def __init__(self, value: str) -> None:
        """Parse the value of the setting `match`.

        Raises ValueError with one sentence that names the invalid entry. If a selector has two
        expressions, the last one applies, as in Kafka.
        """
        self._patterns: dict[str, Any] = {}
        for selector, expression in match_entries(value):
            try:
                self._patterns[selector] = compile_regex(expression)
            except ValueError as error:
                raise ValueError(
                    f"match: {expression!r} of {selector} is not an RE2 expression: {error}"
                ) from None

    def holds(self, client: Mapping[str, str]) -> bool:
        """Return whether the subscription applies to a client.

        `client` maps selectors, such as `client_id`, to the client's values. Each expression must
        match the whole value of its selector.
        """
        return all(
            pattern.fullmatch(client.get(selector, ""))
            for selector, pattern in self._patterns.items()
        )
