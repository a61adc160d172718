import sys
from concurrent.futures import ThreadPoolExecutor

import confluent_kafka

servers = sys.argv[1].split(",")


def begin(number):
    bootstrap = {"bootstrap.servers": servers[number % len(servers)]}
    producer = confluent_kafka.Producer({**bootstrap, "transactional.id": f"x{number}"})
    producer.init_transactions(30)
    group = {"group.id": f"g{number}", "group.protocol": ("classic", "consumer")[number % 2]}
    consumer = confluent_kafka.Consumer({**bootstrap, **group})
    consumer.committed([confluent_kafka.TopicPartition("t", 0)], 30)
    consumer.close()


with ThreadPoolExecutor(12) as threads:
    list(threads.map(begin, range(12)))
print("done")
