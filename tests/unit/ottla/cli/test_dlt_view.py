"""How `ottla dlt` prints dead letter topics."""

from ottla.cli.records.dlt_view import Summary, print_summaries


def test_the_list_shows_a_long_cause_whole(capsys):
    cause = "ValueError: " + ", ".join(f"field {number} is missing" for number in range(30))
    print_summaries([Summary("orders.dlt", 1, latest_error=cause)], as_json=False)
    assert cause in capsys.readouterr().out
