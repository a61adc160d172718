import sys

import confluent_kafka

bootstrap, topic, group = sys.argv[1:]
consumer = confluent_kafka.Consumer(
    {
        "bootstrap.servers": bootstrap,
        "group.id": group,
        "auto.offset.reset": "earliest",
        "session.timeout.ms": 6000,
        "heartbeat.interval.ms": 500,
        "auto.commit.interval.ms": 200,
    }
)
consumer.subscribe(
    [topic], on_assign=lambda c, ps: print("assigned", *[p.partition for p in ps], flush=True)
)
while True:
    message = consumer.poll(1.0)
    if message is not None and message.error() is None:
        print("got", message.partition(), message.offset(), message.value().decode(), flush=True)
