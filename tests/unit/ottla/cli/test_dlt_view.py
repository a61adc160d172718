"""How `ottla dlt` prints dead letter topics."""

from collections import Counter

from ottla.cli.records.dlt_view import Summary, print_report, print_summaries
from ottla.dead_letters.retry import Report, Selection


def test_the_list_shows_a_long_cause_whole(capsys):
    cause = "ValueError: " + ", ".join(f"field {number} is missing" for number in range(30))
    print_summaries([Summary("orders.dlt", 1, latest_error=cause)], as_json=False)
    assert cause in capsys.readouterr().out


def test_a_plan_counts_the_records_that_could_replace_newer_values(capsys):
    report = Report(Counter({("orders", 0): 2}), overwriting=1)
    print_report(report, Selection("orders.dlt"), executed=False, as_json=False)
    assert "Would send 2 records.\n1 of them could replace a newer" in capsys.readouterr().out
