"""Searches, formats and forms of the console, without a browser."""

import json
import re
import time

import pytest

from broker.web.console.app import PAGES
from ottla.client import Admin, Producer
from ottla.testing import Cluster
from tests.support.cluster.shell import User
from tests.support.http import web
from tests.support.http.console_records import all_places, places
from tests.support.http.shop import PAYMENT, avro, registered
from tests.support.http.web import ok, text_of, token_of
from tests.support.waiting import wait_until


@pytest.fixture
def orders(cluster, topic):
    """Order n has the time n seconds, and is at offset n // 3 of partition n % 3."""
    with Producer(cluster.bootstrap, batch_bytes=900) as producer:
        for number in range(120):
            value = json.dumps({"id": number, "items": [{"sku": f"S{number % 50}"}]}).encode()
            producer.send(
                topic,
                value,
                b"key-%d" % number,
                partition=number % 3,
                headers=[("trace", b"Trace-%d." % number)],
                timestamp_ms=1_000_000_000_000 + number * 1000,
            )
    return f"/console/topics/{topic}/records"


def place(number):
    return number % 3, number // 3


def test_records_are_newest_first_or_from_an_offset_or_a_time(http, orders):
    assert all_places(http, orders) == [place(n) for n in reversed(range(120))]
    assert all_places(http, f"{orders}?from=earliest") == [place(n) for n in range(120)]
    assert all_places(http, f"{orders}?from=38&partition=1") == [(1, 38), (1, 39)]
    moment = time.strftime("%F %T", time.gmtime(1_000_000_000 + 118))
    assert places(http.get(orders, params={"from": moment})) == [place(118), place(119)]


def test_records_are_found_by_key_text_and_path(http, orders):
    def found(**query):
        return places(http.get(orders, params=query))

    assert found(key="key-1") == [place(1)]
    assert found(text="trace-11.") == [place(11)]
    assert found(path="$.id", equals="17") == [place(17)]
    assert found(path="items[*].sku", equals="S7") == [place(107), place(57), place(7)]
    assert found(path="items[*].sku", equals="S7", text="key-5") == [place(57)]
    assert found(path="$.missing") == []
    wrong = http.get(orders, params={"path": "a["})
    assert (wrong.status_code, 'value="a["' in wrong.text) == (422, True)


def test_a_value_is_shown_in_the_chosen_format(http, topic):
    ok(http.post(f"/v1/topics/{topic}/records?partition=0", content=b'{"a":1.10}'))

    def shown(wanted):
        return text_of(http.get(f"/console/topics/{topic}/records/0/0?format={wanted}"))

    assert '{ "a": 1.10 }' in shown("")
    assert '{"a":1.10}' in shown("text")
    assert "000000 7b 22 61 22" in shown("hex")
    assert "paste its schema" in shown("avro")


def test_avro_is_decoded_with_the_registrys_topic_or_a_pasted_schema(cluster, http, topic):
    refund = {"type": "record", "name": "Refund", "fields": [{"name": "of", "type": "Payment"}]}
    payment = avro(PAYMENT, {"order": 5, "method": "card"})
    with Admin(cluster.bootstrap) as admin, Producer(cluster.bootstrap) as producer:
        admin.create_topic("_schemas", 1)
        producer.send("_schemas", b'{"compatibilityLevel": "FULL"}')
        producer.send("_schemas", registered(1, "payment", PAYMENT))
        for value in (b"\0\0\0\0\2" + payment, payment):
            producer.send(topic, value, partition=0)
        producer.flush()
        url = f"/console/topics/{topic}/records"
        wait_until(lambda: "no Avro schema with id 2" in text_of(http.get(f"{url}?format=avro")))
        reference = {"name": "Payment", "subject": "payment", "version": 1}
        producer.send("_schemas", registered(2, "refund", refund, references=[reference]))
    assert '{ "of": { "order": 5, "method": "card" } }' in text_of(http.get(url))
    assert places(http.get(url, params={"path": "of.order", "equals": "5"})) == [(0, 0)]
    pasted = http.get(url, params={"schema": json.dumps(PAYMENT)})
    assert text_of(pasted).count('{ "order": 5, "method": "card" }') == 2
    assert "schema is not valid" in text_of(http.get(url, params={"schema": "{"}))


def test_forms_change_and_delete_a_topic(http, topic):
    url, token = f"/console/topics/{topic}", token_of(http.get("/console/topics"))

    def send(path, **form):
        return http.post(url + path, data={**form, "token": token})

    def described():
        return ok(http.get(f"/v1/topics/{topic}"))

    change = {"action": "change", "name": "retention.ms", "value": "5000"}
    asked = send("/settings?edit=retention.ms", **change)
    send("/settings", **change, confirm=re.search(r'name="confirm" value="(.*?)"', asked.text)[1])
    assert send("/settings", action="change", name="retention.ms", value="").status_code == 422
    assert described()["settings"] == {"retention.ms": "5000"}
    send("/settings", action="change", name="retention.ms", restore="")
    send("", action="add", partitions="4")
    assert (described()["settings"], len(described()["partitions"])) == ({}, 4)
    for _ in range(2):
        send("/produce", action="produce", kind="hex", value="00 ff", once="a double click")
    assert [one["value_base64"] for one in web.read_all(http, topic)] == ["AP8="]
    refused = send("/produce", action="produce", kind="json", value="{half")
    assert "not JSON" in text_of(refused)
    assert "{half</textarea>" in refused.text
    assert send("", action="delete", confirm="other").status_code == 422
    assert send("", action="delete", confirm=topic).status_code == 303
    assert http.get(url).status_code == 404


def test_no_input_makes_a_page_fail(http, topic):
    fields = "q page id to topic from before after partition key text path equals format schema "
    fields += "allow done next name partitions replicas value kind headers confirm offsets once"
    token = token_of(http.get("/console/topics"))
    for text in ("", "-1", "9" * 30, "\0é<", "0:9,1:9", "x" * 9_000):
        for page in PAGES:
            path = page.path.replace("{topic}", topic)
            url = "/console" + re.sub(r"\{\w+\}", text[:30].strip("\0") or "0", path)
            used = [n for n in fields.split() if len(text) < 100 or n in ("id",)]
            responses = [http.get(url, params=dict.fromkeys(used, text))]
            for action in page.actions:
                form = {**dict.fromkeys(fields.split()[16:], text[:2_000]), "token": token}
                responses.append(http.post(url, data={**form, "action": action}))
            for response in responses:
                assert response.status_code < 500, (url, text[:30], text_of(response))


def test_the_command_finds_a_console_by_folder_and_by_address(cluster, tmp_path):
    user, expected = User(tmp_path), f"http://{cluster.http_address(1)}/console/"
    for where in (("--data", str(cluster.directory)), ("--bootstrap", cluster.bootstrap)):
        assert user.well("console", *where, "--json").json == {"url": expected}


def test_a_broker_alone_shows_its_audit_file_and_stops_with_open_streams(tmp_path):
    settings = {"audit.log.file": str(tmp_path / "audit.log")}
    with Cluster(brokers=1, settings=settings) as cluster, web.client(cluster) as http:
        ok(http.post("/v1/topics", json={"name": "audited"}))
        wait_until(lambda: "created topic audited" in text_of(http.get("/console/audit")))
        with http.stream("GET", "/v1/topics/audited/events"):
            assert cluster.stop(1)
        assert " ERROR " not in cluster.log(1)


def test_the_console_can_be_turned_off_alone(tmp_path):
    with (
        Cluster(1, settings={"http.console.enable": False}) as cluster,
        web.client(cluster) as http,
    ):
        ok(http.get("/v1/topics"))
        refused = User(tmp_path).ottla("console", "--bootstrap", cluster.bootstrap)
        assert "http.console.enable is false" in refused.error


def test_a_compacted_topic_grows_only_if_the_box_is_ticked(http):
    new = {"name": "ticked", "partitions": 1, "settings": {"cleanup.policy": "compact"}}
    ok(http.post("/v1/topics", json=new))
    page = http.get("/console/topics/ticked")
    assert 'name="allow_repartition"' in page.text
    form = {"action": "add", "partitions": "2", "token": token_of(page)}
    refused = http.post("/console/topics/ticked", data=form)
    assert (refused.status_code, "is compacted" in text_of(refused)) == (422, True)
    http.post("/console/topics/ticked", data={**form, "allow_repartition": "on"})
    assert len(ok(http.get("/v1/topics/ticked"))["partitions"]) == 2
