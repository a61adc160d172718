import time

from ottla.testing import Cluster

for _ in range(2):
    began = time.monotonic()
    with Cluster(brokers=3):
        print(time.monotonic() - began)
