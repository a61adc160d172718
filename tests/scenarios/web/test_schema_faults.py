"""Registrations through all brokers at once, while brokers are killed or paused."""

import itertools
import json
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import httpx2

from ottla.testing import Cluster
from tests.support.http import web
from tests.support.http.numbered_schemas import avro, register
from tests.support.http.web import ok
from tests.support.waiting import wait_until


def test_a_write_is_visible_on_every_broker_at_once(cluster):
    with web.client(cluster, 1) as a, web.client(cluster, 2) as b, web.client(cluster, 3) as c:
        for number, (writer, *readers) in enumerate([*itertools.permutations((a, b, c))] * 3):
            assert [one.get(f"/subjects/v{number}/versions").status_code for one in readers] == [
                404
            ] * 2
            schema_id = ok(register(writer, f"v{number}", number))["id"]
            for reader in readers:
                assert ok(reader.get(f"/subjects/v{number}/versions/1"))["id"] == schema_id
            if number % 6 == 5:
                cluster.reset()


def test_every_acknowledged_id_stays_and_names_one_schema():
    acknowledged, stop = [], threading.Event()

    def write(cluster, node_id, numbers):
        with web.client(cluster, node_id) as http:
            while not stop.is_set():
                number = next(numbers)
                try:
                    response = register(http, f"s{number}", number)
                except httpx2.TransportError:
                    stop.wait(0.1)
                    continue
                assert response.status_code in (200, 503), response.text
                if response.is_success:
                    acknowledged.append((node_id, number, response.json()["id"]))

    def progress(node_ids):
        """Each of these brokers acknowledges some more."""
        start = len(acknowledged)

        def is_done():
            assert not [one.result() for one in writers if one.done()]
            counts = Counter(node_id for node_id, *_ in acknowledged[start:])
            return all(counts[one] >= 10 for one in node_ids)

        wait_until(is_done)

    with Cluster(brokers=3) as cluster, ThreadPoolExecutor(6) as pool:
        everyone, distinct = cluster.node_ids, itertools.count(1_000_000)
        # One writer of each broker has its own schemas. The others all register the same ones.
        writers = [
            pool.submit(write, cluster, node_id, numbers)
            for node_id in everyone
            for numbers in (distinct, itertools.count())
        ]
        try:
            progress(everyone)
            for fault in ("kill", "pause", "kill", "kill"):
                cluster.wait_in_sync("_schemas")
                leader = cluster.leader("_schemas", 0)
                getattr(cluster, fault)(leader)
                progress({*everyone} - {leader})
                (cluster.start if fault == "kill" else cluster.resume)(leader)
                progress(everyone)
            cluster.kill_all()
            cluster.start_all()
            progress(everyone)
        finally:
            stop.set()
        for writer in writers:
            writer.result()
        pairs = {(number, schema_id) for _, number, schema_id in acknowledged}
        assert len(pairs) == len(dict(pairs)) == len({schema_id for _, schema_id in pairs})
        for node_id in everyone:
            with web.client(cluster, node_id) as http:
                stored = ok(http.get("/schemas", params={"limit": 1_000_000}))
            by_id = {one["id"]: json.loads(one["schema"]) for one in stored}
            assert len(by_id) == len(stored)
            assert all(by_id[schema_id] == avro(number) for number, schema_id in pairs)
        web.check_no_errors(cluster)
