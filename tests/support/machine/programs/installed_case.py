import re
from http.client import HTTPConnection

import broker
import controller
import storage
from ottla.client import Consumer, Producer


def test_records_arrive_and_our_own_packages_are_ours(ottla_cluster):
    assert [one.OURS for one in (broker, controller, storage)] == [True] * 3
    with Producer(ottla_cluster.bootstrap) as producer:
        producer.send("arrivals", b"one")
    with Consumer(ottla_cluster.bootstrap) as consumer:
        consumer.assign_topic("arrivals", "earliest")
        assert [record.value for record in consumer.records(idle_seconds=1.0)] == [b"one"]
    http = HTTPConnection(ottla_cluster.http_address(1), timeout=30)
    for path in ("/console/topics/arrivals/records", "/v1/topics/arrivals/records"):
        http.request("GET", path)
        assert re.search(b'[>"]one[<"]', http.getresponse().read())
