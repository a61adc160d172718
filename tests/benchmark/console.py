"""What the console and the HTTP API cost: `make bench WHAT=console`.

scale   10,000 partitions and 1,000 groups. While a page loads, a process for each broker sends it
        ApiVersions every millisecond. The longest wait for a response bounds how long the page held
        that broker's loop. It includes the broker's own work and the scheduler of the machine.
noise   An open loop produces 5,000 records a second, in turn without and with a busy console.
search  A search by text through the console, and `kcat -C -e | grep`, in alternating pairs. The
        wanted record is the oldest. Then a producer's p99, in turn without and with that search.
api     Records a second through the HTTP API, from 1,000 connections.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import html
import json
import multiprocessing
import random
import re
import resource
import shutil
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka

from ottla.client import Admin, Producer
from ottla.client.model import NewTopic
from ottla.testing import Cluster
from tests.benchmark.many_partitions import SECONDS_MAX
from tests.benchmark.measure import SyncedCluster
from tests.support.http import web
from tests.support.waiting import wait_until

GROUPS = 1_000
TOPICS = {"wide": 5_000, **{f"topic-{number}": 10 for number in range(500)}}
LOADS = 7
PAGES = (
    *("", "topics", "topics?q=wide", "topics/wide", "topics/wide/settings", "topics/wide/records"),
    *("topics/topic-0/records", "topics/topic-0/records?path=id&equals=-1"),
    *("topics/topic-1/records/0/0", "groups?sort=lag", "group?id=group-0"),
    *("group/reset?id=group-0&to=earliest", "dead-letters", "brokers", "reassignments"),
    *("transactions", "quotas", "users", "rights", "audit"),
)
BUSY_PAGES = ("", "topics/load/records?text=absent", "topics/load/records", "groups", "topics/load")
PER_SECOND = 5_000
WINDOW_SECONDS = 8.0
CONNECTIONS = 1_000
SEARCHED = (("none", 1_000), ("none", 1), ("lz4", 1_000), ("lz4", 5), ("zstd", 1_000), ("zstd", 5))
"""Codec, and records in a batch."""
WANTED = "Quimby"
_SPAWN = multiprocessing.get_context("spawn")


def ping(address: str, longest_ms, stop) -> None:
    host, port = address.split(":")
    request = struct.pack(">ihhih", 10, 18, 0, 1, -1)
    with socket.create_connection((host, int(port))) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while not stop.is_set():
            begun = time.perf_counter()
            connection.sendall(request)
            (size,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
            connection.recv(size, socket.MSG_WAITALL)
            longest_ms.value = max(longest_ms.value, (time.perf_counter() - begun) * 1000)
            time.sleep(0.001)


@contextlib.contextmanager
def processes(target, arguments: list[tuple]) -> Iterator[None]:
    stop = _SPAWN.Event()
    started = [_SPAWN.Process(target=target, args=(*one, stop)) for one in arguments]
    for one in started:
        one.start()
    try:
        time.sleep(2)  # they import
        yield
    finally:
        stop.set()
        for one in started:
            one.join()


def fill(cluster: Cluster) -> None:
    with Admin(cluster.bootstrap, timeout_seconds=300) as admin:
        admin.create_topics([NewTopic(name, count, 3) for name, count in TOPICS.items()])
        for node_id in cluster.node_ids:
            with web.client(cluster, node_id) as http:
                wanted = f"\nottla_logs {sum(TOPICS.values())}"
                wait_until(
                    lambda wanted=wanted, http=http: wanted in http.get("/metrics").text,
                    seconds_max=SECONDS_MAX,
                    pause_seconds=2,
                )
        for number in range(GROUPS):
            offsets = {(f"topic-{number % 500}", index): 0 for index in range(10)}
            admin.set_offsets(f"group-{number}", offsets)
    with Producer(cluster.bootstrap, compression="lz4") as producer:
        for number in range(200_000):
            producer.send("topic-0", b'{"id": %d, "text": "an order"}' % number, b"%d" % number)
        for index in range(64):
            producer.send("wide", b"one", partition=index)
        producer.send("topic-1", b"<b>" * 330_000, partition=0)


def scale() -> None:
    with SyncedCluster(brokers=3) as cluster, web.client(cluster) as http:
        fill(cluster)
        time.sleep(15)  # the new logs are synced
        values = [_SPAWN.RawValue("d") for _ in cluster.node_ids]

        def measured(path: str | None) -> tuple[float, float]:
            for value in values:
                value.value = 0
            begun = time.perf_counter()
            if path is None:
                time.sleep(0.1)
            else:
                assert http.get("/console/" + path).status_code == 200, path
            took = time.perf_counter() - begun
            time.sleep(0.005)
            return took, max(value.value for value in values)

        def show(name: str, tries: list[tuple[float, float]]) -> None:
            seconds, waits = zip(*tries, strict=True)
            print(
                f"| {name} | {statistics.median(seconds):.2f} ({max(seconds):.2f}) "
                f"| {statistics.median(waits):.1f} ({max(waits):.1f}) |",
                flush=True,
            )

        print("| page | seconds (worst) | longest wait of a request, ms (worst) |\n|---|--:|--:|")
        with processes(ping, [(cluster.address(n), values[n - 1]) for n in cluster.node_ids]):
            show("no page, for 0.1 s", [measured(None) for _ in range(LOADS * 10)])
            show("the first page", [measured("")])
            for path in PAGES:
                tries = []
                for _ in range(LOADS):
                    time.sleep(0.5)
                    tries.append(measured(path))
                show(f"/console/{path}", tries)


def browse(url: str, count, stop) -> None:
    import httpx2

    def one_tab(path: str) -> None:
        with httpx2.Client(base_url=url, trust_env=False, timeout=30) as http:
            while not stop.is_set():
                assert http.get("/console/" + path).status_code == 200
                count.value += 1

    with ThreadPoolExecutor(len(BUSY_PAGES)) as tabs:
        [*tabs.map(one_tab, BUSY_PAGES)]


def produce(producer: confluent_kafka.Producer) -> tuple[float, float]:
    """p50 and p99 in ms, from the time at which each record was due."""
    latencies: list[float] = []
    begun = time.perf_counter()
    for number in range(int(PER_SECOND * WINDOW_SECONDS)):
        due = begun + number / PER_SECOND
        while time.perf_counter() < due:
            producer.poll(0.001)

        def note(error, _, due=due):
            assert error is None, error
            latencies.append((time.perf_counter() - due) * 1000)

        producer.produce(
            "load", b'{"id": %d}' % number + b" " * 90, b"%d" % number, on_delivery=note
        )
    assert producer.flush(30) == 0
    return statistics.median(latencies), statistics.quantiles(latencies, n=100)[98]


def compare_producer(producer, title: str, rounds: int, target, *arguments) -> None:
    """Print a producer's latency without and with a process that runs `target`."""
    produce(producer)
    found: dict[str, list[tuple[float, float]]] = {"without": [], "with": []}
    count = _SPAWN.RawValue("i")
    for number in range(rounds):
        for name in sorted(found, reverse=number % 2 == 0):
            with processes(target, [(*arguments, count)] if name == "with" else []):
                found[name].append(produce(producer))
    print(f"| {title} | p50, ms (range) | p99, ms (range) |\n|---|--:|--:|")
    for name, tries in found.items():
        print(
            f"| {name} | {' | '.join(spread(some, '.1f') for some in zip(*tries, strict=True))} |"
        )
    print(f"{rounds} rounds of {WINDOW_SECONDS:g} s; {count.value} pages", flush=True)


def spread(values, form: str) -> str:
    return f"{statistics.median(values):{form}} ({min(values):{form}} to {max(values):{form}})"


def noise(rounds: int) -> None:
    with SyncedCluster(brokers=3) as cluster, web.client(cluster) as http:
        web.ok(http.post("/v1/topics", json={"name": "load", "partitions": 3}))
        producer = confluent_kafka.Producer({**cluster.client_config, "enable.idempotence": True})
        for path in BUSY_PAGES:
            http.get("/console/" + path)
        compare_producer(producer, "busy console", rounds, browse, str(http.base_url))
        del producer


def fill_orders(cluster: Cluster, codec: str, per_batch: int, count: int) -> str:
    """Orders of about 200 bytes as json.dumps writes them, in three partitions."""
    topic = cluster.fresh_topic(partitions=3)
    settings = {"compression.type": codec, "batch.num.messages": per_batch, "linger.ms": 200}
    producer = confluent_kafka.Producer({**cluster.client_config, **settings, "acks": 1})
    source = random.Random(1)
    for number in range(count):
        order = {
            "id": number,
            "customer": source.choice(("Müller", "Smith", "Okafor")) if number else WANTED,
            "trace": source.randbytes(16).hex(),
            "items": [{"sku": f"S-{source.randrange(9_999)}", "count": 1} for _ in range(3)],
            "total": source.randrange(99_999) / 100,
        }
        producer.produce(topic, json.dumps(order), b"order-%d" % number)
        if number % 30_000 == 29_999:
            assert producer.flush(120) == 0
    assert producer.flush(120) == 0
    return topic


def search_console(http, topic: str) -> int:
    """Follow the search to its end. Return the number of pages."""
    url, pages = f"/console/topics/{topic}/records?text={WANTED.lower()}", []
    while url:
        response = http.get(url)
        assert response.status_code == 200, response.text
        pages.append(response.text)
        onward = re.search(r'href="([^"]*)" rel="next"', response.text)
        url = onward and html.unescape(onward[1])
    assert sum(WANTED in page for page in pages) == 1
    return len(pages)


def search_kcat(cluster: Cluster, topic: str) -> None:
    """The settings spare kcat its waits at a full queue and at the end of a partition."""
    command = ["kcat", "-C", "-e", "-q", "-b", cluster.bootstrap, "-t", topic]
    settings = ["-X", "fetch.wait.max.ms=10", "-X", "queued.min.messages=10000000"]
    with subprocess.Popen([*command, *settings], stdout=subprocess.PIPE) as kcat:
        found = subprocess.check_output(["grep", "-c", WANTED], stdin=kcat.stdout)
    assert int(found) == 1


def keep_searching(url: str, topic: str, count, stop) -> None:
    import httpx2

    with httpx2.Client(base_url=url, trust_env=False, timeout=30) as http:
        while not stop.is_set():
            count.value += search_console(http, topic)


def search(rounds: int, count: int, *, with_producer: bool) -> None:
    assert shutil.which("kcat"), "install kcat"
    print("| codec | records a batch | console, records/s | kcat and grep, records/s | ratio |")
    print("|---|--:|--:|--:|--:|")
    with SyncedCluster(brokers=1) as cluster, web.client(cluster) as http:
        topics = [fill_orders(cluster, codec, size, count) for codec, size in SEARCHED]
        ways = {search_console: http, search_kcat: cluster}
        for (codec, per_batch), topic in zip(SEARCHED, topics, strict=True):
            rates: dict[object, list[float]] = {way: [] for way in ways}
            for number in range(rounds + 1):  # the first pair warms up
                for way in [*ways][:: 1 if number % 2 else -1]:
                    begun = time.perf_counter()
                    way(ways[way], topic)
                    rates[way].append(count / (time.perf_counter() - begun))
            ours, theirs = (some[1:] for some in rates.values())
            ratios = [one / other for one, other in zip(ours, theirs, strict=True)]
            cells = (spread(ours, ",.0f"), spread(theirs, ",.0f"), spread(ratios, ".2f"))
            print(f"| {codec} | {per_batch:,} | {' | '.join(cells)} |", flush=True)
        print(f"{rounds} pairs; {count:,} records in each topic\n")
        if with_producer:
            web.ok(http.post("/v1/topics", json={"name": "load", "partitions": 3}))
            producer = confluent_kafka.Producer(cluster.client_config)
            compare_producer(
                producer, "a search", rounds, keep_searching, str(http.base_url), topics[2]
            )
            del producer


async def post(address: str, request: bytes, connections: int) -> list[float]:
    latencies: list[float] = []
    opened = [await asyncio.open_connection(*address.split(":")) for _ in range(connections)]
    end = time.perf_counter() + WINDOW_SECONDS

    async def one(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while (begun := time.perf_counter()) < end:
            writer.write(request)
            assert (await reader.readuntil(b"}\n")).startswith(b"HTTP/1.1 200")
            latencies.append(time.perf_counter() - begun)
        writer.close()

    await asyncio.gather(*(one(*pair) for pair in opened))
    return latencies


def api() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    batch = json.dumps({"records": [{"value": "x" * 100}] * 100})
    print("| connections | records a request | records/s | p99, ms | longest wait of others, ms |")
    print("|--:|--:|--:|--:|--:|")
    wait_ms = _SPAWN.RawValue("d")
    with (
        SyncedCluster(brokers=3) as cluster,
        web.client(cluster) as http,
        processes(ping, [(cluster.address(1), wait_ms)]),
    ):
        web.ok(http.post("/v1/topics", json={"name": "load", "partitions": 3}))
        for connections, count in ((1, 1), (CONNECTIONS, 1), (10, 100)):
            path, body = ("records", "x" * 100) if count == 1 else ("batches", batch)
            request = (
                f"POST /v1/topics/load/{path} HTTP/1.1\r\nhost: localhost\r\n"
                f"content-length: {len(body)}\r\n\r\n{body}"
            )
            wait_ms.value, begun = 0, time.perf_counter()
            done = asyncio.run(post(cluster.http_address(1), request.encode(), connections))
            seconds = time.perf_counter() - begun
            print(
                f"| {connections:,} | {count} | {len(done) * count / seconds:,.0f} "
                f"| {statistics.quantiles(done, n=100)[98] * 1000:,.0f} "
                f"| {wait_ms.value:.0f} |",
                flush=True,
            )


def main() -> None:
    parser = argparse.ArgumentParser(prog="make bench WHAT=console")
    parser.add_argument("--only", default="scale,noise,search,api")
    parser.add_argument("--records", type=int, default=500_000, help="in each searched topic")
    parser.add_argument("--rounds", type=int, default=6)
    arguments = parser.parse_args()
    parts = {
        "scale": scale,
        "noise": lambda: noise(arguments.rounds),
        "search": lambda: search(arguments.rounds, arguments.records, with_producer=True),
        "search-rate": lambda: search(arguments.rounds, arguments.records, with_producer=False),
        "api": api,
    }
    for name in arguments.only.split(","):
        parts[name]()
        print()


if __name__ == "__main__":
    main()
