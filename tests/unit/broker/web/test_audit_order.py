"""The order of the entries on the console's audit page."""

from __future__ import annotations

import json
from unittest import mock

from broker.web.console import audit


def test_a_page_is_sorted_by_the_times_of_its_entries_and_not_of_their_writes() -> None:
    last_written_first = [json.dumps({"timestamp_ms": at}).encode() for at in (20, 40, 10, 30)]
    with mock.patch.object(audit, "_search_topic", return_value=audit._Step(last_written_first)):
        view = audit.show(mock.MagicMock(query={}))
    assert [row.fields["timestamp_ms"] for row in view.values["rows"]] == [40, 30, 20, 10]
