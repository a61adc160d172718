"""Searches, exports, edited copies and retries in the console, without a browser."""

import csv
import html
import io
import json
import re

import pytest

from broker.web.console.exporting import encode_csv_rows
from ottla.client import Admin, ClientOptions, Producer, TransactionalProducer
from ottla.core.hashing import partition_for_key
from ottla.dead_letters import retry
from ottla.record.json_format import parse_record
from ottla.testing import Cluster
from tests.support.cluster.shell import User
from tests.support.http import web
from tests.support.http.console_records import all_places, confirmation_of, dead_letters, places
from tests.support.http.shop import PAYMENT, avro, registered
from tests.support.http.web import text_of, token_of
from tests.support.waiting import wait_until

LICENCE = {
    "type": "record",
    "name": "Licence",
    "fields": [
        {"name": "plan", "type": "string"},
        {"name": "until", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    ],
}
ODD_HEADERS = (("h", b"1"), ("h", None), ("h", b""), ("a:b\n", b" \xff\0"), ("long", b"x" * 500))


@pytest.fixture(scope="module")
def cluster():
    with Cluster(brokers=1) as cluster:
        with Producer(cluster.bootstrap) as producer:
            for number, schema in enumerate(("string", PAYMENT, LICENCE), 1):
                producer.send("_schemas", registered(number, f"s{number}", schema), partition=0)
            producer.send("_schemas", registered(4, "s4", {}, schemaType="JSON"), partition=0)
        yield cluster
        web.check_no_errors(cluster)


def filled(cluster, *records):
    """The address of a new topic. A record is (value, key, headers)."""
    topic = cluster.fresh_topic(partitions=2)
    with Producer(cluster.bootstrap) as producer:
        for value, key, headers in records:
            producer.send(topic, value, key, headers=headers, partition=1)
    return f"/console/topics/{topic}"


def exported(http, url, **query):
    records = map(parse_record, http.get(f"{url}/export", params=query).content.splitlines())
    return [(one.value, one.key, one.headers) for one in records]


def test_a_search_finds_what_the_page_shows(cluster, http):
    payment = avro(PAYMENT, {"order": 100007, "method": "card"})
    spring = [("kafka_dlt-original-offset", (4242).to_bytes(8))]
    url = filled(
        cluster,
        (json.dumps({"customer": "Jürgen Müller"}).encode(), None, spring),
        (b"\0\0\0\0\2" + payment, b"\0\0\0\0\1\x0aPAY-7", ()),
        (b'\0\0\0\0\4{"invoice":77,"total":12.5}', None, ()),
        (b"\0\0\0\0\3\x08gold\xfe" + b"\xff" * 8 + b"\x01", None, ()),
    )
    for offset, shown, query in (
        (0, "Jürgen Müller", {"text": "Müller"}),
        (0, "original-offset: 4242", {"text": "4242"}),
        (1, "PAY-7", {"key": "PAY-7"}),
        (1, '"order": 100007', {"text": "100007"}),
        (2, '"total": 12.5', {"path": "$.invoice", "equals": "77"}),
        (3, '"plan": "gold"', {"text": "gold"}),
    ):
        page = http.get(f"{url}/records", params=query)
        assert places(page) == [(1, offset)]
        assert shown in text_of(page)
    (line,) = http.get(f"{url}/export?key=PAY-7").text.splitlines()
    assert json.loads(json.loads(line)["value_decoded"]) == {"order": 100007, "method": "card"}


def test_from_and_until_read_the_times_that_the_page_prints(cluster, http):
    topic = cluster.fresh_topic(partitions=1)
    with Producer(cluster.bootstrap) as producer:
        for number in range(120):
            producer.send(topic, b"", timestamp_ms=1_000_000_000_123 + number)
    url = f"/console/topics/{topic}/records"
    printed = re.search(r"offset 110 (\S+ \S+ UTC)", text_of(http.get(url)))[1]
    assert all_places(http, f"{url}?from={printed}") == [(0, n) for n in range(110, 120)]
    assert all_places(http, f"{url}?from=5&until={printed}") == [(0, n) for n in range(5, 110)]
    assert all_places(http, f"{url}?until={printed}") == [(0, n) for n in reversed(range(110))]
    assert "From is read as" in text_of(http.get(f"{url}?from=-2h"))


def test_a_page_reports_records_behind_an_open_transaction(cluster, http):
    topic = cluster.fresh_topic(partitions=1)
    with TransactionalProducer(cluster.bootstrap, transactional_id="slow") as slow:
        slow.init_transactions()
        slow.begin()
        slow.send(topic, b"pending")
        slow.flush()
        with Producer(cluster.bootstrap) as producer:
            producer.send(topic, b"paid", b"order-1")
        page = http.get(f"/console/topics/{topic}/records?key=order-1")
        assert "no more" not in text_of(page)
        assert "This result is incomplete" in text_of(page)
        assert "No record matches" not in text_of(page)
        assert places(http.get(link_of(page, "Include them"))) == [(0, 1)]
        slow.abort()


def test_an_export_fails_before_its_first_byte_while_a_transaction_hides_records(cluster, http):
    url = filled(cluster, (b"first", None, ()))
    topic = url.split("/")[3]
    with TransactionalProducer(cluster.bootstrap, transactional_id=topic) as slow:
        slow.init_transactions()
        slow.begin()
        slow.send(topic, b"pending", partition=1)
        slow.flush()
        with Producer(cluster.bootstrap) as producer:
            producer.send(topic, b"second", partition=1)
        refused = http.get(f"{url}/export")
        assert refused.status_code == 503
        assert "hides the records from offset 1 on" in text_of(refused)
        assert exported(http, url, until="1") == [(b"first", None, ())]
        assert len(exported(http, url, uncommitted="on")) == 3
        slow.abort()
    assert exported(http, url) == [(b"first", None, ()), (b"second", None, ())]


def test_an_export_has_every_match_with_its_stored_bytes(cluster, http):
    odd = [(None, b"", ODD_HEADERS), (b"\xff\x1b", None, ()), (b"", b"\0k", ())]
    many = [(b"order %d" % number, None, ()) for number in range(2_100)]
    url = filled(cluster, *odd, *many)
    assert exported(http, url) == odd + many
    assert exported(http, url, text="order 209") == [many[209], *many[2090:]]
    assert exported(http, url, text="nothing") == []
    later_page = http.get(link_of(http.get(f"{url}/records?text=order"), "Earlier records"))
    table = http.get(link_of(later_page, "CSV")).content
    assert table.startswith(b"\xef\xbb\xbftime,partition,offset,key,value,headers\r\n")
    rows = csv.DictReader(io.StringIO(table.decode("utf-8-sig")))
    assert [row["value"].encode() for row in rows] == [value for value, _, _ in many]


@pytest.mark.parametrize(
    ("text", "cell"),
    [
        ("=1+1", "'=1+1"),
        (" @SUM(A1)", "' @SUM(A1)"),
        ("\t-2+3", "'\t-2+3"),
        ("a;+cmd|b!c\n=SUM(A1)", "a;'+cmd|b!c\n'=SUM(A1)"),
        ('a;"=SUM(A1)', "a;'\"=SUM(A1)"),
        ("Müller; -Söhne\n- milk", "Müller; -Söhne\n- milk"),
        ('{"name": "Müller; -Söhne"}', '{"name": "Müller; -Söhne"}'),
        ('{"name": "Müller; -Söhne (KG)"}', r'{"name": "Müller\u003b -Söhne (KG)"}'),
        ("\0=1\x1b", r"\x00=1\x1b"),
        ("-12.5", "-12.5"),
        ('{"a": -1, "é": "b,c"}', '{"a": -1, "é": "b,c"}'),
    ],
)
def test_an_export_disarms_formulas_and_keeps_other_text_whole(text, cell):
    assert [*csv.reader(io.StringIO(encode_csv_rows([[text]]).decode(), newline=""))] == [[cell]]


def test_a_formula_that_continues_in_the_next_cell_is_disarmed():
    assert encode_csv_rows([["a;=1", "5+SUM(A1)", None]]) == b'"a;\'=1",5+SUM(A1),\r\n'


def test_a_time_of_day_is_not_read_as_a_partition_and_an_offset(cluster, http):
    url = filled(cluster, (b"a", None, ()))
    for field in ("from", "until"):
        page = http.get(f"{url}/records", params={field: "1:30"})
        assert (page.status_code, "01:30:00 UTC" in text_of(page)) == (200, True)
    assert places(http.get(f"{url}/records?from=0:30,1:0")) == [(1, 0)]


def test_from_and_until_on_one_date_select_that_day(cluster, http):
    topic, midnight_ms = cluster.fresh_topic(partitions=1), 1_774_738_800_000
    with Producer(cluster.bootstrap) as producer:  # this day has 23 hours in Berlin
        for delta_ms in (-1, 0, 23 * 3_600_000 - 1, 23 * 3_600_000):
            producer.send(topic, b"", timestamp_ms=midnight_ms + delta_ms)
    url = f"/console/topics/{topic}/records?zone=Europe/Berlin&until=2026-03-29"
    page = http.get(f"{url}&from=2026-03-29")
    assert places(page) == [(0, 1), (0, 2)]
    assert "Until is read as the end of that day" in text_of(page)
    assert places(http.get(f"{url}&from=2026-03-29 12:00")) == [(0, 2)]
    assert places(http.get(f"{url}&from=2026-03-28")) == [(0, 0)]


@pytest.mark.parametrize(("start", "stored"), [("-1h", [1, 0]), ("1", [1]), ("latest", [])])
def test_a_list_with_a_from_is_live(cluster, http, start, stored):
    url = filled(cluster, (b"a", None, ()), (b"b", None, ()))
    page = http.get(f"{url}/records?live=on&from={start}")
    assert places(page) == [(1, offset) for offset in stored]
    with Producer(cluster.bootstrap) as producer:
        producer.send(url.rpartition("/")[2], b"new", partition=1)
    updates = html.unescape(re.search(r'data-follow="([^"]*)"', page.text)[1])
    assert places(http.get(updates)) == [(1, 2)]
    assert "Live is off" in text_of(http.get(f"{url}/records?live=on&until=1"))


def test_a_header_line_ends_its_name_at_the_first_colon_or_equals_sign(cluster, http):
    url = filled(cluster, (b"", None, (("app:id", b"1"),)))
    address = f"{url}/produce?copy=1:0"
    lines = "url=http://x.test/a\r\nnext: /b?c=d\r\napp:id: 2"
    assert http.post(address, data=form_of(http.get(address)) | {"headers": lines}).is_redirect
    headers = (("url", b"http://x.test/a"), ("next", b"/b?c=d"), ("app:id", b"2"))
    assert exported(http, url)[1] == (b"", None, headers)
    records = f"/v1/topics/{url.rpartition('/')[2]}/records"
    refused = http.post(records, params={"header": "url=http://x.test/a"}, content=b"")
    assert (refused.status_code, "as name:value" in refused.text) == (422, True)


def link_of(page, label):
    return html.unescape(re.search(rf'href="([^"]*)"[^>]*>{label}', page.text)[1])


def form_of(page):
    """What a browser sends if the user changes nothing."""
    form = dict(re.findall(r'<input[^>]* name="(\w+)" value="([^"]*)"', page.text))
    form |= re.findall(r'(?s)<textarea name="(\w+)"[^>]*>\n?(.*?)</textarea>', page.text)
    form |= re.findall(r'(?s)<select name="(\w+)">.*?value="(\w+)" selected', page.text)
    return {name: html.unescape(text).replace("\n", "\r\n") for name, text in form.items()}


def test_a_copy_keeps_the_bytes_that_are_not_edited(cluster, http):
    originals = [
        (b'\0\0\0\0\4{"a": 1.10}', b"\0\xff", ODD_HEADERS),
        (b"\nline\r\nline\r", b"", ()),
        (None, b" k ", ()),
        (b"\xff" * 400_000, None, ()),
    ]
    url = filled(cluster, *originals)

    def send(offset, **edits):
        address = link_of(http.get(f"{url}/records/1/{offset}"), "Edit and send")
        form = form_of(http.get(address))
        form |= {name: form[name].replace(*edit) for name, edit in edits.items()}
        response = http.post(address, data=form)
        assert response.status_code == 303, text_of(response)

    for offset in range(len(originals)):
        send(offset)
    send(0, value=("1.10", "2"), headers=("h: 1", "new: 2"))
    edited = (b'\0\0\0\0\4{"a": 2}', b"\0\xff", (("new", b"2"), *ODD_HEADERS[1:]))
    assert exported(http, url, partition=1) == [*originals, *originals, edited]


@pytest.mark.parametrize(
    ("value", "sent"),
    [(b"a\r\nb", b"A\r\nb"), (b"a\rb", b"A\rb"), (b"a\nb", b"A\nb"), (b"a\r\nb\n", b"A\nb\n")],
)
def test_an_edited_value_keeps_its_line_ends_or_the_form_warns(cluster, http, value, sent):
    url = filled(cluster, (value, None, ()))
    page = http.get(f"{url}/produce?copy=1:0")
    assert ("mixes different line ends" in page.text) == (sent.lower() != value)
    form = form_of(page)
    assert http.post(page.url, data=form | {"value": form["value"].replace("a", "A")}).is_redirect
    assert exported(http, url, partition=1)[-1][0] == sent


def test_an_unedited_value_keeps_mixed_line_ends_if_it_is_sent_as_another_kind(cluster, http):
    url = filled(cluster, (b"[1,\r\n2]\n", None, ()))
    page = http.get(f"{url}/produce?copy=1:0")
    assert http.post(page.url, data=form_of(page) | {"kind": "text"}).is_redirect
    assert exported(http, url, partition=1)[-1][0] == b"[1,\r\n2]\n"


@pytest.mark.parametrize(("extra_bytes", "kind"), [(0, "text"), (1, "same")])
def test_a_value_of_up_to_one_mebibyte_can_be_edited(cluster, http, extra_bytes, kind):
    topic = f"large-{kind}"
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(topic, 1, configs={"max.message.bytes": str(2**21)})
    web.ok(http.post(f"/v1/topics/{topic}/records", content=b"x" * (2**20 + extra_bytes)))
    assert form_of(http.get(f"/console/topics/{topic}/produce?copy=0:0"))["kind"] == kind


def test_the_overview_counts_neither_markers_nor_aborted_or_deleted_letters(cluster, http):
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("counted.dlt", 2)
        with TransactionalProducer(cluster.bootstrap, transactional_id="counted") as producer:
            producer.init_transactions()
            for end in (producer.commit, producer.abort):
                producer.begin()
                producer.send("counted.dlt", b"x", partition=1)
                producer.flush()
                end()
        wait_until(lambda: "1 in counted.dlt" in text_of(http.get("/console/?partition=0")))
        assert "All is well" not in http.get("/console/").text
        admin.delete_records({("counted.dlt", 1): 1})
        wait_until(lambda: "counted.dlt" not in http.get("/console/").text)


def test_a_retry_sends_only_the_matching_or_chosen_letters_and_each_once(cluster, http, tmp_path):
    topic = dead_letters(cluster, "address", "gateway", "address", "gateway", "address")
    url = f"/console/dead-letters/{topic}.dlt"

    def send(address):
        form = confirmation_of(http.get(address))
        assert [http.post(address, data=form).status_code for _ in range(2)] == [303, 409]

    def wait_for(waiting):
        wait_until(lambda: places(http.get(url)) == [(0, n) for n in reversed(waiting)])
        counts = [str(len(waiting))] if waiting else []
        pattern = rf'(\S+) in <a href="{url}"'
        wait_until(lambda: re.findall(f"<li>{pattern}", http.get("/console/").text) == counts)

    send(link_of(http.get(f"{url}?text=gateway"), "Retry matching"))
    wait_for([0, 2, 4])
    assert http.get(f"{url}/retry?letters=").status_code == 422
    send(f"{url}/retry?letters=0:3&0:4=on")
    wait_for([0, 2])
    assert f"{topic}.dlt 2 " in text_of(http.get("/console/dead-letters"))
    shown = User(tmp_path).well("dlt", "show", f"{topic}.dlt", "--bootstrap", cluster.bootstrap)
    assert shown.output.count("address") == 2
    assert "gateway" not in shown.output
    send(link_of(http.get(url), "Retry all"))
    wait_for([])

    def sent():
        return [int(value) for value, _, _ in exported(http, f"/console/topics/{topic}")]

    wait_until(lambda: len(sent()) >= 5)
    assert sent() == [1, 3, 4, 0, 2]
    commits = http.get(f"/console/topics/__consumer_offsets/records?text=ottla-dlt.{topic}")
    assert f'"topic": "{topic}.dlt"' in text_of(commits)


def test_an_edited_letter_goes_to_its_topic_without_the_headers_of_the_failure(cluster, http):
    topic = dead_letters(cluster, "address")
    address = link_of(http.get(f"/console/dead-letters/{topic}.dlt"), "Edit and send")
    http.post(address, data={**form_of(http.get(address)), "value": "mended"})
    assert exported(http, f"/console/topics/{topic}") == [(b"mended", None, ())]


def test_a_retry_stops_before_a_letter_that_it_could_not_remember(cluster, monkeypatch):
    topic = dead_letters(cluster, *"abcd")
    monkeypatch.setattr(retry, "METADATA_CHARACTERS_MAX", len("ottla-retried:1+1"))
    report, selection = retry.Report(), retry.Selection(f"{topic}.dlt", offsets={0: [1, 3]})
    retry.retry(cluster.bootstrap, ClientOptions(), selection, report, execute=False)
    assert (report.sent.total(), [one.offset for one in report.problems]) == (1, [3])


def test_a_filter_applies_to_the_list_its_export_and_a_retry(cluster, http):
    url = filled(cluster, *((b'{"n": %d, "a": "<b>"}' % n, None, ()) for n in range(4)))
    query = {"filter": "n >= 2 and n != 3 and a contains '<b'", "columns": "a"}
    page = http.get(f"{url}/records", params=query)
    assert places(page) == [(1, 2)]
    assert "<mark>&lt;b</mark>&gt;" in page.text
    assert len(exported(http, url, **query)) == 1
    for faulty in ({"filter": "n >"}, {"columns": "a["}, {"from": "today", "zone": "Moon/Base"}):
        page = http.get(f"{url}/records", params=faulty)
        assert (page.status_code, 'role="search"' in page.text) == (422, True)
    topic = dead_letters(cluster, "no address", "timed out", "no address")
    query = {"filter": "contains address and $ > 0"}
    assert "no <mark>address" in http.get(f"/console/dead-letters/{topic}.dlt", params=query).text
    plan = http.get(f"/console/dead-letters/{topic}.dlt/retry", params=query)
    assert f"{topic}01" in text_of(plan)  # partition 0, one record


def test_a_range_of_time_selects_records_whose_timestamps_are_out_of_order(cluster, http):
    topic, base_ms = cluster.fresh_topic(partitions=1), 1_700_000_000_000
    with Producer(cluster.bootstrap) as producer:
        for delta in (10, 90, 11, 1, *[95] * 60, 12):
            producer.send(topic, b"%d" % delta, timestamp_ms=base_ms + delta)
    url, start, until = f"/console/topics/{topic}", base_ms + 10, base_ms + 20
    page = http.get(f"{url}/records?from={start}&until={until}")
    assert places(page) == [(0, 0), (0, 2), (0, 64)]
    assert "65 of 65 offsets searched; there are no more" in text_of(page)
    assert all_places(http, f"{url}/records?until={until}") == [(0, 64), (0, 3), (0, 2), (0, 0)]
    assert "the search is not finished" in text_of(http.get(f"{url}/records?from={start}"))
    assert len(all_places(http, f"{url}/records?from={start}")) == 64
    values = [value for value, _, _ in exported(http, url, **{"from": start, "until": until})]
    assert values == [b"10", b"11", b"12"]


def test_the_form_writes_to_the_partitions_that_have_the_key(cluster, http):
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic("table", 6, configs={"cleanup.policy": "compact"})
    with Producer(cluster.bootstrap) as producer:
        for key, partition in ((b"alice", 1), (b"bob", 0), (b"bob", 5)):
            producer.send("table", b"old", key, partition=partition)

    def send(topic, **form):
        url = f"/console/topics/{topic}/produce"
        form |= {"action": "produce", "token": token_of(http.get(url))}
        return http.post(url, data=form, follow_redirects=True)

    assert partition_for_key(b"alice", 6) != 1
    assert "/records/1/1" in str(send("table", key="alice", value="new").url)
    refused = send("table", key="bob", value="new")
    assert refused.status_code == 422
    assert "has values in partitions 0, 5" in text_of(refused)
    assert "in each partition that has its key" in text_of(send("table", key="bob", kind="null"))
    stored = places(http.get("/console/topics/table/records?key=bob"))
    assert sorted(stored) == [(0, 0), (0, 1), (5, 0), (5, 1)]
    assert "/records/2/0" in str(send("table", key="bob", value="new", partition="2").url)
    for _ in range(2):
        assert "its key is not in the topic" in text_of(send("table", key="alcie", kind="null"))
    plain = cluster.fresh_topic(partitions=2)
    assert "it erases nothing" in text_of(send(plain, key="bob", kind="null"))
