"""With default settings, no dead letter expires, and a retry neither overwrites nor repeats."""

from __future__ import annotations

import asyncio
import copy
import itertools
from collections.abc import Iterator
from functools import partial

import pytest

from ottla.app import App, Reject
from ottla.client import Admin, ClientOptions, Producer, TransactionalProducer
from ottla.client.inspection.survey import topic_settings
from ottla.dead_letters import retry
from ottla.dead_letters.headers import dead_letter_headers
from ottla.dead_letters.reader import Reader
from ottla.dead_letters.redelivery import read_redelivery
from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.console_records import confirmation_of
from tests.support.shares.queue_commands import ottla
from tests.support.waiting import async_wait_until, wait_until

SETTINGS = {"offsets.topic.num.partitions": 1, "transaction.state.log.num.partitions": 1}
NUMBERS = itertools.count()


class Ledger:
    """A topic with one partition, and its dead letter topic with two."""

    def __init__(self, bootstrap, policy="delete"):
        self.bootstrap = bootstrap
        self.name = f"ledger{next(NUMBERS)}"
        self.dead = f"{self.name}.dlt"
        self.ottla = partial(ottla, bootstrap)
        self.ottla(f"topic create {self.name} --partitions 1 -c cleanup.policy={policy}")
        self.ottla(f"topic create {self.dead} --partitions 2")

    def write(self, *values, key=b"k"):
        with Producer(self.bootstrap) as producer:
            for value in values:
                producer.send(self.name, value, key)

    def fail(self, offset, group="mail", partition=0, record=None):
        """Write the letter of the record at `offset`, or of `record` as if it had been there."""
        record = record or {one.offset: one for one in self.records()}[offset]
        place = {"topic": self.name, "partition": 0, "offset": offset, "group": group}
        headers = dead_letter_headers(
            record.headers, ValueError(), timestamp_ms=record.timestamp, **place
        )
        with Producer(self.bootstrap) as producer:
            producer.send(self.dead, record.value, record.key, partition=partition, headers=headers)

    def records(self, topic=None):
        with Admin(self.bootstrap) as admin:
            wait_until(lambda: not admin.list_transactions(["PrepareCommit", "PrepareAbort"]))
        with Reader(self.bootstrap, ClientOptions()) as reader:
            return [*reader.waiting(reader.ranges(topic or self.name), {})]

    def values(self, topic=None):
        return [record.value for record in self.records(topic)]

    def named_groups(self):
        redeliveries = (read_redelivery(record.headers) for record in self.records())
        return [redelivery.groups for redelivery in redeliveries if redelivery]

    def retry(self, options="", code=0):
        result = self.ottla(f"dlt retry {self.dead} {options}", code)
        self.records()
        return result

    def waiting(self):
        return self.ottla(f"dlt list {self.dead} --json").json[0]["waiting"]

    def listen(self, group, *, rejects=False, **options):
        """Run a listener until its group has no lag, and return the values that it received."""
        app, received = App(f"{self.name}.{group}", bootstrap=self.bootstrap), []

        @app.listener(self.name, **options)
        async def handle(value: str) -> None:
            received.append(value)
            if rejects:
                raise Reject("unknown-account")

        async def run():
            key = (self.name, 0)
            with Admin(self.bootstrap) as admin:
                end = admin.deletable_ends([key])[key]
                async with app:
                    await async_wait_until(
                        lambda: admin.committed_offsets(f"{self.name}.{group}").get(key) == end
                    )

        asyncio.run(run())
        self.records()
        return received


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(1, settings=SETTINGS) as cluster:
        yield cluster


@pytest.fixture
def bootstrap(cluster) -> str:
    return cluster.bootstrap


@pytest.fixture
def ledger(bootstrap) -> Ledger:
    return Ledger(bootstrap)


@pytest.fixture
def table(bootstrap) -> Ledger:
    return Ledger(bootstrap, "compact")


def retention_ms(bootstrap, topic):
    with Admin(bootstrap) as admin:
        return topic_settings(admin, [topic], ["retention.ms"])[topic]["retention.ms"]


def test_a_letter_still_waits_after_eight_days_and_is_retried():
    with Cluster(1, settings=SETTINGS) as cluster:
        ledger = Ledger(cluster.bootstrap)
        ledger.dead = "failures"
        ledger.write(b"entry")
        ledger.listen("books", rejects=True, dead_letters="failures")
        cluster.advance(days=8)
        assert ledger.waiting() == 1
        assert "Sent 1 record." in ledger.retry(f"--allow-topic {ledger.name}").lines


def test_an_old_letter_is_retried_without_an_option(ledger):
    headers = dead_letter_headers(
        [], ValueError(), topic=ledger.name, partition=0, offset=0, timestamp_ms=1, group="mail"
    )
    with Producer(ledger.bootstrap) as producer:
        producer.send(ledger.dead, b"old", headers=headers, timestamp_ms=1_000_000)
    assert "Sent 1 record." in ledger.retry().lines


def test_every_way_to_create_a_dead_letter_topic_keeps_its_letters(bootstrap, tmp_path):
    run = partial(ottla, bootstrap)
    run("topic create made.DLT dlq.made ordinary")
    run("topic create limited.dlt -c retention.ms=5000")
    with Producer(bootstrap) as producer:
        producer.send("automatic-dlt", b"letter")
    (tmp_path / "topics.yaml").write_text("topics:\n  applied.dlt:\n    partitions: 1\n")
    for _ in range(2):
        run(f"apply {tmp_path / 'topics.yaml'} --execute")
    for topic in "made.DLT", "dlq.made", "automatic-dlt", "applied.dlt":
        assert retention_ms(bootstrap, topic) == "-1"
    assert retention_ms(bootstrap, "limited.dlt") == "5000"
    assert retention_ms(bootstrap, "ordinary") == "604800000"

    def advice():
        hints = run("doctor --json").json["hints"]
        return [hint["steps"][0]["command"] for hint in hints if hint["kind"] == "letters_expire"]

    (command,) = advice()
    assert "limited.dlt" in command
    run(" ".join(command[1:]))
    assert advice() == []


def test_a_listener_warns_of_an_existing_topic_whose_letters_expire(ledger, caplog):
    ledger.ottla("topic create expiring")
    ledger.write(b"entry")
    ledger.listen("books", rejects=True, dead_letters="expiring")
    assert "ottla config set retention.ms=-1 --topic expiring" in caplog.text


def test_a_dead_letter_topic_that_its_own_app_reads_keeps_its_letters(ledger):
    app = App("alerts", bootstrap=ledger.bootstrap)

    @app.listener(ledger.name, dead_letters="refused")
    async def book(entry: str) -> None: ...

    @app.listener("refused")
    async def alert(letter: str) -> None: ...

    async def run():
        async with app:
            pass

    asyncio.run(run())
    assert retention_ms(ledger.bootstrap, "refused") == "-1"


def test_the_console_holds_a_superseded_letter_back_until_it_is_told(cluster, table):
    table.write(b"10", b"12")
    table.fail(0)
    url = f"/console/dead-letters/{table.dead}/retry"
    with web.client(cluster) as http:
        assert "could replace newer values: 1" in web.text_of(http.get(url))
        form = confirmation_of(http.get(f"{url}?superseded=on"))
        http.post(url, data=form)
        assert (table.values(), table.waiting()) == ([b"10", b"12"], 1)
        http.post(f"{url}?superseded=on", data=form)
    assert table.values() == [b"10", b"12", b"10"]


def test_a_purge_deletes_finished_letters_and_no_waiting_one(ledger, monkeypatch):
    ledger.write(b"a", b"b", b"c")
    ledger.fail(0)
    ledger.fail(1, partition=1)
    assert "No partition" in ledger.ottla(f"dlt purge {ledger.dead}").text
    ledger.retry("-p 0")
    assert "Would delete offsets 0 to 0" in ledger.ottla(f"dlt purge {ledger.dead} --dry-run").text
    assert ledger.values(ledger.dead) == [b"a", b"b"]
    delete_records = Admin.delete_records

    def delete_after_a_new_letter(admin, before):
        ledger.fail(2)
        return delete_records(admin, before)

    monkeypatch.setattr(Admin, "delete_records", delete_after_a_new_letter)
    purged = ledger.ottla(f"dlt purge {ledger.dead} --json").json
    assert purged["partitions"] == [{"partition": 0, "low_watermark": 1}]
    assert (ledger.values(ledger.dead), ledger.waiting()) == ([b"c", b"b"], 2)


@pytest.mark.parametrize("newer", [b"12", None])
def test_a_superseded_letter_waits_and_does_not_stop_the_others(table, newer):
    table.write(b"10", newer)
    table.write(b"other", key=b"another")
    table.fail(0)
    table.fail(2)
    assert "--include-superseded" in table.retry("--skip-unsendable", 1).errors
    assert (table.values(), table.waiting()) == ([b"10", newer, b"other", b"other"], 1)
    assert "No partition" in table.ottla(f"dlt purge {table.dead}").text
    table.retry("--include-superseded")
    assert (table.values()[-1], table.waiting()) == (b"10", 0)


@pytest.mark.parametrize(("offset", "other_count"), [(0, 0), (1, 0), (5, 0), (1, 2)])
def test_a_letter_does_not_replace_a_value_in_a_topic_that_was_created_again(
    table, offset, other_count
):
    earlier_topic = Ledger(table.bootstrap)
    earlier_topic.write(b"10")
    table.write(b"12")
    table.write(*[b"other"] * other_count, key=b"another")
    table.fail(offset, record=earlier_topic.records()[0])
    assert table.retry("--json", 1).json["held_back"] == 1


def test_an_original_does_not_supersede_a_letter_that_encodes_its_value_differently(table):
    table.write(b'{"a": 1}')
    table.fail(0, record=copy.replace(table.records()[0], value=b'{"a":1}'))
    assert "Sent 1 record." in table.retry().lines


def test_a_purge_spares_a_topic_that_was_created_again_after_the_plan(ledger, monkeypatch):
    ledger.write(b"a", b"b")
    ledger.fail(0)
    ledger.retry()
    finished = Reader.finished

    def plan_and_replace_topic(*arguments):
        plan = finished(*arguments)
        ledger.ottla(f"topic delete {ledger.dead} --yes")
        ledger.ottla(f"topic create {ledger.dead} --partitions 2")
        ledger.fail(1)
        return plan

    monkeypatch.setattr(Reader, "finished", plan_and_replace_topic)
    assert "created again" in ledger.ottla(f"dlt purge {ledger.dead}", 1).errors
    assert ledger.values(ledger.dead) == [b"b"]


def test_a_superseded_letter_can_be_skipped(table):
    table.write(b"10", b"12")
    table.fail(0)
    assert table.retry("--skip-superseded --json").json["skipped_superseded"] == 1
    assert (table.values(), table.waiting()) == ([b"10", b"12"], 0)


def test_a_key_that_has_left_its_topic_is_not_restored(bootstrap):
    table = Ledger(bootstrap, "compact,delete")
    table.write(b"10", None)
    table.fail(0)
    table.ottla(f"topic delete-records {table.name} --before end")
    assert table.retry("--json", 1).json["held_back"] == 1


def test_an_earlier_retry_of_the_same_record_does_not_supersede_it(table):
    table.write(b"10")
    for group in "mail", "billing":
        table.fail(0, group)
        table.retry()
    assert table.named_groups() == [["mail"], ["billing"]]


def test_a_newer_value_counts_while_its_transaction_is_open_but_not_once_aborted(table):
    table.write(b"10")
    table.fail(0)
    with TransactionalProducer(table.bootstrap, transactional_id=table.name) as producer:
        producer.init_transactions()
        producer.begin()
        producer.send(table.name, b"12", b"k")
        producer.flush()
        table.retry(code=1)
        producer.abort()
    table.records()
    assert "Sent 1 record." in table.retry().lines


@pytest.mark.parametrize("remembered", [1, 100])
def test_a_value_that_arrives_during_a_retry_is_kept(table, monkeypatch, remembered):
    table.write(b"first", key=b"another")
    table.write(b"10")
    table.fail(0)
    table.fail(1)
    commit = TransactionalProducer.commit

    def commit_and_write(producer):
        commit(producer)
        monkeypatch.setattr(TransactionalProducer, "commit", commit)
        table.write(b"12")

    monkeypatch.setattr(retry, "TRANSACTION_LETTERS_MAX", 1)
    monkeypatch.setattr(retry, "REMEMBERED_RECORDS_MAX", remembered)
    monkeypatch.setattr(TransactionalProducer, "commit", commit_and_write)
    table.retry(code=1)
    assert table.values() == [b"first", b"10", b"first", b"12"]


def test_a_topic_without_compaction_has_no_superseded_keys(ledger):
    ledger.write(b"10", b"12")
    ledger.fail(0)
    ledger.retry()
    assert ledger.values() == [b"10", b"12", b"10"]


@pytest.mark.parametrize("options", ["", "-n 1", "-p 1"])
def test_a_retry_names_every_group_with_a_letter_and_finishes_their_letters(ledger, options):
    ledger.write(b"a")
    ledger.fail(0, "mail")
    ledger.fail(0, "billing", partition=1)
    ledger.retry(options)
    assert ledger.waiting() == 0
    ledger.retry()
    assert ledger.named_groups() == [["billing", "mail"]]


def test_a_retried_copy_of_a_queue_still_ends_with_its_own_header(ledger):
    with Producer(ledger.bootstrap) as producer:
        producer.send(ledger.name, b"job", headers=[("ottla_retry", b"{}")])
    ledger.fail(0)
    ledger.retry()
    assert [name for name, _ in ledger.records()[1].headers] == ["ottla_redelivery", "ottla_retry"]


def test_an_interrupted_retry_names_each_group_once(ledger, monkeypatch):
    ledger.write(b"a", b"b")
    for group, offset in itertools.product(["mail", "billing"], [0, 1]):
        ledger.fail(offset, group)
    commit = TransactionalProducer.commit

    def commit_and_interrupt(producer):
        commit(producer)
        raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(retry, "TRANSACTION_LETTERS_MAX", 1)
        patch.setattr(TransactionalProducer, "commit", commit_and_interrupt)
        ledger.retry(code=130)
    ledger.retry()
    assert ledger.values() == [b"a", b"b", b"a", b"b"]
    assert ledger.named_groups() == [["billing", "mail"]] * 2


def test_a_letter_without_a_group_or_about_another_log_is_sent_to_all_groups(ledger):
    ledger.write(b"a")
    ledger.fail(0, group="")
    earlier_topic = Ledger(ledger.bootstrap)
    earlier_topic.write(b"from an earlier topic")
    ledger.dead = earlier_topic.dead
    ledger.fail(0, record=earlier_topic.records()[0])
    ledger.retry(f"--allow-topic {ledger.name}")
    ledger.dead = f"{ledger.name}.dlt"
    ledger.retry()
    assert (len(ledger.values()), ledger.named_groups()) == (3, [])


@pytest.mark.parametrize("policy", ["delete", "compact"])
def test_only_the_group_that_failed_handles_a_retry_and_its_retry(bootstrap, policy):
    ledger = Ledger(bootstrap, policy)
    ledger.write(b"order")
    assert ledger.listen("invoices", exactly_once=True) == ["order"]
    for _ in range(2):
        assert ledger.listen("mail", rejects=True) == ["order"]
        ledger.retry()
    assert ledger.listen("mail") == ["order"]
    assert ledger.listen("invoices", exactly_once=True) == []
    assert ledger.listen("lagging") == ["order"]


@pytest.mark.parametrize("cause", ["reset", "retention"])
def test_a_group_that_has_missed_the_original_handles_the_retry(ledger, cause):
    ledger.write(b"first")
    ledger.listen("invoices")
    ledger.write(b"missed")
    ledger.fail(1)
    if cause == "reset":
        ledger.ottla(
            f"group reset-offsets {ledger.name}.invoices --all-topics --to-latest --execute"
        )
    else:
        ledger.ottla(f"topic delete-records {ledger.name} --before end")
    ledger.write(b"later")
    assert ledger.listen("invoices") == ["later"]
    ledger.retry()
    assert ledger.listen("invoices") == ["missed"]
