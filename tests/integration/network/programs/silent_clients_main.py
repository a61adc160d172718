import sys

import confluent_kafka
from confluent_kafka.admin import AdminClient, NewTopic

bootstrap = {"bootstrap.servers": sys.argv[1]}
admin = AdminClient(bootstrap)
admin.create_topics([NewTopic("t", 3, 3)])["t"].result(30)
producer = confluent_kafka.Producer(bootstrap)
for number in range(100):
    producer.produce("t", str(number))
assert producer.flush(30) == 0
transactional = confluent_kafka.Producer({**bootstrap, "transactional.id": "one"})
transactional.init_transactions(30)
transactional.begin_transaction()
transactional.produce("t", "in a transaction")
transactional.commit_transaction(30)
for protocol in ("classic", "consumer"):
    consumer = confluent_kafka.Consumer(
        {
            **bootstrap,
            "group.id": protocol,
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe(["t"])
    count = 0
    while count < 101:
        message = consumer.poll(30)
        assert message is not None and message.error() is None, message
        count += 1
    consumer.close()
print("done")
