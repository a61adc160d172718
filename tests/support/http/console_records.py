"""Reads the console's lists of records, and writes dead letters for them."""

import html
import re

from ottla.client import Admin, ClientOptions, Producer
from ottla.dead_letters.headers import dead_letter_headers
from ottla.dead_letters.reader import Reader
from tests.support.http.web import text_of


def places(page):
    assert page.status_code == 200, text_of(page)
    return [(int(p), int(o)) for p, o in re.findall(r"Partition (\d+), offset (\d+)", page.text)]


def all_places(http, url):
    found = []
    while url:
        page = http.get(url)
        found += places(page)
        onward = re.search(r'href="([^"]*)" rel="next"', page.text)
        url = onward and html.unescape(onward[1])
    return found


def dead_letters(cluster, *causes):
    topic = cluster.fresh_topic(partitions=1)
    with Admin(cluster.bootstrap) as admin:
        admin.create_topic(f"{topic}.dlt", 1)
    add_letters(cluster, topic, *causes)
    return topic


def add_letters(cluster, topic, *causes, first_offset=0):
    """Write a letter for each cause. Its value is the offset of its original."""
    with Producer(cluster.bootstrap) as producer:
        for offset, cause in enumerate(causes, first_offset):
            origin = {"topic": topic, "partition": 0, "offset": offset, "timestamp_ms": None}
            headers = dead_letter_headers([], ValueError(cause), group="billing", **origin)
            producer.send(f"{topic}.dlt", b"%d" % offset, headers=headers)


def confirmation_of(page):
    """Return the fields of the form that confirms a retry's plan."""
    form = re.search(r'value="retry">.*?</form>', page.text, re.DOTALL)[0]
    fields = re.findall(r'name="(\w+)" value="([^"]*)"', form)
    return {"action": "retry", **{name: html.unescape(value) for name, value in fields}}


def committed_values(cluster, topic):
    with Reader(cluster.bootstrap, ClientOptions()) as reader:
        return [int(record.value) for record in reader.waiting(reader.ranges(topic), {})]
