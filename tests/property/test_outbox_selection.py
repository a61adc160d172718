"""The relay's choice of events, against a cluster that refuses some topics and events."""

import random
import sqlite3
from collections import Counter
from contextlib import closing

import pytest

from ottla.app.relay.publisher import Refused
from ottla.app.relay.selection import Selection
from ottla.app.relay.tables import Scope, Tables
from tests.support.app.outbox_shop import TABLES


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, 2, 4])
def test_failing_topics_hold_back_no_other_and_each_key_keeps_its_order(seed):
    draw = random.Random(seed)
    rows, bad = {}, set()
    for id in range(1, 700):
        topic = draw.choice(["good", "fine", "down", "some-bad", "all-bad"])
        rows[id] = topic, b"%d" % (id if topic == "all-bad" else draw.randrange(8))
        if topic == "all-bad" or (topic == "some-bad" and draw.random() < 0.03):
            bad.add(id)
    sent, aborted, now = [], Counter(), 0.0
    with closing(sqlite3.connect(":memory:")) as database:
        database.executescript(TABLES)
        database.executemany(
            "INSERT INTO ottla_outbox VALUES (?, 'e', ?, ?, NULL, '[]', NULL)",
            [(id, *row) for id, row in rows.items()],
        )
        tables = Tables(lambda *arguments: database.execute(*arguments).fetchall())
        selection = Selection(tables)

        def run(steps, *, has_faults):
            nonlocal now
            for _ in range(steps):
                events = selection.next_events(Scope("shop", includes_unnamed_events=True), now)
                now += 1
                is_down = any(one.topic == "down" and one.id > 100 * seed for one in events)
                if has_faults and (is_down or bad & {one.id for one in events}):
                    aborted.update(one.id for one in events)
                    selection.on_refused(events, Refused("no", is_of_topic=is_down), now)
                elif events:
                    sent.extend(one.id for one in events)
                    tables.delete(events)
                    selection.on_sent(events, now)

        run(400, has_faults=True)
        for id, row in rows.items():
            if row[0] != "down":
                assert (id in sent) != any(one <= id and rows[one] == row for one in bad)
            if row[0] in ("good", "fine"):
                assert aborted[id] <= 2  # two topics can fail after they have worked
        assert "wait: no" in selection.problem()
        run(200, has_faults=False)
    assert selection.problem() is None
    assert sorted(sent, key=rows.get) == sorted(rows, key=rows.get)


def test_topics_share_a_transaction_only_between_a_success_and_a_failure():
    rows = [(id, "e", topic, None, None, "[]", None) for id, topic in enumerate("ab")]
    tables, scope = Tables(lambda *_: rows), Scope("shop", includes_unnamed_events=True)
    selection, events = Selection(tables), tables.find([0, 1])
    assert selection.next_events(scope, 0) == events[:1]
    for event in events:
        selection.on_sent([event], 0)
    assert selection.next_events(scope, 0) == events
    selection.on_refused(events, Refused("no"), 0)
    assert selection.next_events(scope, 0) == events[:1]
