"""`ottla top` ranks clients, topics, partitions and keys. The brokers' rates are faked here."""

from __future__ import annotations

import json

import pytest
from rich.cells import cell_len

from ottla.cli.cluster import top, top_report
from ottla.client.errors import DeadlineError
from ottla.client.inspection import activity
from ottla.client.inspection.activity import ClusterActivity, PartitionActivity, ranked, total_of
from ottla.core.errors import ErrorCode, ProtocolError
from ottla.protocol.api import ApiKey
from ottla.protocol.calls.clients import BusiestClients, ClientRow
from ottla.record.build import build_batch
from ottla.tools.search import hot_keys
from tests.support.client.command_line import run_in_process

HOSTILE_NAME = "[red]\x1b[2J\u202e\nx"
ESCAPED_NAME = r"[red]\x1b[2J\u202e\nx"


def client(client_id, user="alice", **figures):
    software = "confluent-kafka-python 2.12.0-rdkafka-2.12.0"
    return ClientRow(
        user=user, address="10.1.2.3", client_id=client_id, software=software, **figures
    )


class Brokers:
    """What the brokers report. A rate of None belongs to a leader that does not respond."""

    def __init__(self, kafka):
        self.kafka = kafka
        self.clients = [client("busy", loop_share=0.5), client("failing", errors_per_second=9)]
        self.rates = [0, 0, 0]
        self.sizes = [1, 1, 1]
        self.failures = {}
        self.error = None

    def busiest_clients(self, admin, limit):
        if self.error is not None:
            raise self.error
        return BusiestClients(clients=tuple(self.clients), not_reported=self.failures)

    def describe_activity(self, admin, topic=None, *, internal=False):
        rows = [
            PartitionActivity("t", index, index + 1)
            if rate is None
            else PartitionActivity("t", index, index + 1, self.sizes[index], rate, rate * 100)
            for index, rate in enumerate(self.rates)
        ]
        return ClusterActivity((total_of("t", rows),), ranked(rows), self.failures)

    def write(self, partition, keys, timestamp_ms=1_000, value=b"v"):
        records = [(key, value, (), timestamp_ms) for key in keys]
        self.kafka.append("t", partition, build_batch(records))


@pytest.fixture(autouse=True)
def brokers(ottla, monkeypatch):
    ottla.kafka.create("t", 3)
    brokers = Brokers(ottla.kafka)
    monkeypatch.setattr(top_report, "busiest_clients", brokers.busiest_clients)
    monkeypatch.setattr(top_report, "describe_activity", brokers.describe_activity)
    monkeypatch.setenv("TERM", "xterm")
    return brokers


def shares(done):
    return {key["key_decoded"]: round(key["share"], 2) for key in done.json["keys"]}


def refresh(monkeypatch, *between_screens):
    """Run `ottla top` on a terminal. Call each function after one screen, then press Ctrl-C."""
    steps = [*between_screens]

    def sleep(_):
        if not steps:
            raise KeyboardInterrupt
        steps.pop(0)()

    monkeypatch.setattr(top, "sleep", sleep)
    return run_in_process("top", is_terminal=True, code=0)


def test_a_pipe_receives_one_report_with_one_line_for_each_client(ottla, brokers):
    brokers.rates = [1, 500, 0]
    done = ottla("top", "--rows", "2")
    first_words = [line.split()[0] for line in done.lines]
    assert first_words == ["CLIENT", "busy", "failing", "TOPIC", "t", "PARTITION", "t-1", "t-0"]
    assert (done.code, done.errors) == (0, "")


def test_the_rows_are_sorted_before_they_are_cut(ottla, brokers):
    brokers.rates, brokers.sizes = [9, 1, 1], [1, 1, 87_000_000]
    assert ottla("top", "--sort", "errors", "-n1", "--json").json["clients"][0]["errors_per_second"]
    (largest,) = ottla("top", "--sort", "size", "-n1", "--json").json["partitions"]
    assert largest["partition"] == 2


def test_a_topic_cannot_be_sorted_by_a_column_of_clients(ottla):
    assert ottla("top", "t", "--sort", "errors").code == 2


@pytest.mark.parametrize("columns", [80, 100, 120])
def test_long_names_leave_all_figures_within_the_terminal(brokers, monkeypatch, columns):
    figures = {"bytes_in_per_second": 123_400, "bytes_out_per_second": 123_400, "loop_share": 1.5}
    brokers.clients = [client("注文" * 90 + "-7", "u" * 200, connections=10_000, **figures)]
    monkeypatch.setenv("COLUMNS", str(columns))
    lines = run_in_process("top", "--once", is_terminal=True, code=0).lines
    assert max(map(cell_len, lines)) <= columns
    assert "-7 " in lines[1]
    assert lines[1].endswith("150.0%")
    assert "10.1.2.3" in lines[2]


def test_names_and_keys_stay_text(ottla, brokers, monkeypatch):
    brokers.clients = [client(HOSTILE_NAME, HOSTILE_NAME)]
    brokers.write(0, [HOSTILE_NAME.encode()])
    assert ottla("top").text.count(ESCAPED_NAME) == 2
    assert ESCAPED_NAME in ottla("top", "t").text
    assert ESCAPED_NAME in refresh(monkeypatch).text
    done = ottla("top", "--json")
    assert done.json["clients"][0]["client_id"] == HOSTILE_NAME
    assert not {"\x1b", "\u202e"} & set(done.text)


def test_the_screen_shows_only_the_rows_that_fit(brokers, monkeypatch):
    brokers.clients = [client(f"client-{n}") for n in range(10)]
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setenv("LINES", "24")
    text = refresh(monkeypatch).text
    assert "client-4" in text
    assert "client-9" not in text
    assert "t-2" in text


def test_the_screen_outlasts_an_outage_and_ends_cleanly(brokers, monkeypatch):
    def fail():
        brokers.error = DeadlineError("no broker responds")

    def recover():
        brokers.error, brokers.clients = None, [client("later")]

    done = refresh(monkeypatch, fail, recover)
    assert done.text.index("busy") < done.text.index("no broker") < done.text.index("later")
    assert done.errors == ""


def test_a_broker_that_does_not_respond_is_named_and_its_figures_are_unknown(ottla, brokers):
    brokers.rates, brokers.failures = [5, None, 0], {2: "it does not answer"}
    done = ottla("top")
    assert "broker 2 did not report: it does not answer" in done.errors
    assert done.lines[-1].split() == ["t-1", "2", "?", "?", "?"]
    assert "2 of 3" in done.text
    assert ottla("top", "t", "--json").json["not_reported"][0]["broker_id"] == 2


def test_a_user_without_describe_on_the_cluster_sees_the_topics(ottla, brokers):
    brokers.error = ProtocolError(ErrorCode.CLUSTER_AUTHORIZATION_FAILED, "refused")
    done = ottla("top", "--json")
    assert (done.code, done.json["clients"], len(done.json["topics"])) == (0, None, 1)
    assert "Describe on the cluster" in done.errors


def test_a_user_without_read_sees_the_partitions(ottla, brokers):
    brokers.write(0, [b"secret"])
    ottla.kafka.errors[ApiKey.FETCH].append(ErrorCode.TOPIC_AUTHORIZATION_FAILED)
    done = ottla("top", "t", "--json")
    assert (done.code, done.json["keys"], len(done.json["partitions"])) == (0, None, 3)
    assert "Read on topic 't'" in done.errors


def test_a_partition_weighs_by_its_rate_whatever_its_timestamps(ottla, brokers):
    brokers.rates = [90, 10, 0]
    brokers.write(0, [b"hot", b"hot", b"warm"], timestamp_ms=1)
    brokers.write(1, [b"slow"] * 100)
    brokers.write(2, [b"idle"] * 100)
    done = ottla("top", "t", "--json")
    assert shares(done) == {"hot": 0.6, "warm": 0.3, "slow": 0.1}
    assert done.json["keys"][0]["records_per_second"] == pytest.approx(60)


def test_a_key_that_was_hot_earlier_is_left_out(ottla, brokers):
    brokers.rates = [30, 0, 0]
    brokers.write(0, [b"earlier"] * 1_000 + [b"now"] * 300)
    assert shares(ottla("top", "t", "--json")) == {"now": 1}
    assert "newest 300 records of 1 partition" in ottla("top", "t").text


def test_the_partitions_of_an_idle_topic_weigh_by_their_size(ottla, brokers):
    brokers.sizes = [75, 25, 0]
    brokers.write(0, [b"large"])
    brokers.write(1, [b"small"] * 10)
    assert shares(ottla("top", "t", "--json")) == {"large": 0.75, "small": 0.25}


def test_an_empty_topic_has_no_keys(ottla):
    assert ottla("top", "t").lines[-1] == "No record was read, so there are no keys to rank."


def test_keys_are_decoded_as_consume_decodes_them(ottla, brokers):
    brokers.write(0, [None, b"", b"\0\nhell", b"\xff", (7).to_bytes(4), b'{"id": 1}'])
    consumed = ottla("consume", "t", "--to-end", "--decode", "--json").lines
    keys = ottla("top", "t", "--json").json["keys"]
    assert {key["key_decoded"] for key in keys} == {
        json.loads(line)["key_decoded"] for line in consumed
    }
    assert "(no key)" in ottla("top", "t").text


def test_large_records_end_the_sample_early(ottla, brokers, monkeypatch):
    monkeypatch.setattr(hot_keys, "SAMPLE_BYTES", 100_000)
    brokers.sizes = [1, 0, 0]
    for _ in range(50):
        brokers.write(0, [b"k"], value=b"v" * 10_000)
    assert ottla("top", "t", "--json").json["sample"]["records_read"] == 10


def test_a_sample_that_runs_out_of_time_says_which_share_it_covers(ottla, brokers, monkeypatch):
    monkeypatch.setattr(hot_keys, "SAMPLE_MS", 0)
    brokers.rates = [10, 60, 30]
    for partition in range(3):
        brokers.write(partition, [b"k%d" % partition])
    assert shares(ottla("top", "t", "--json")) == {"k1": 0.6}
    assert "with 60% of the traffic" in ottla("top", "t").text


def test_a_long_key_does_not_widen_the_table_in_a_pipe(ottla, brokers):
    brokers.write(0, [b"k" * 3_000, b"short"])
    assert max(map(cell_len, ottla("top", "t").lines)) <= 100
    assert "k" * 3_000 in shares(ottla("top", "t", "--json"))


@pytest.mark.parametrize("command", [("top",), ("topic", "describe", "t")])
def test_a_misspelt_topic_gets_a_suggestion(ottla, monkeypatch, command):
    monkeypatch.setattr(top_report, "describe_activity", activity.describe_activity)
    ottla.kafka.create("orders", 1)
    done = ottla(*command, "ordrs")
    assert (done.code, "'ordrs' does not exist. Did you mean 'orders'?" in done.errors) == (1, True)
    assert "'ottla topic list" in ottla(*command, "unlike").errors
