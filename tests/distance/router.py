"""The process that carries IP packets between sites. It replaces netem, which some kernels lack.

Each site sends over one line with a first-in, first-out queue, which drops packets when it is full.
The argument is JSON: the TUN descriptor and the site of each host. Each line of the input sets the
round trip in ms, the bits per second, and the length of the queues in ms.
"""

import heapq
import itertools
import json
import os
import select
import sys
import time

DESTINATION = 19
"""The position of the last byte of an IPv4 packet's destination, which is the host's number."""


def route(devices, site_of):
    free_at = dict.fromkeys(site_of.values(), 0.0)
    in_flight, order = [], itertools.count()
    round_trip_ms, bits_per_second, queue_ms = 0, 1e12, 1_000
    while True:
        wait = max(0, in_flight[0][0] - time.monotonic()) if in_flight else None
        for source in select.select([0, *site_of], [], [], wait)[0]:
            data, now = os.read(source, 65_536), time.monotonic()
            if not data:
                return
            if source == 0:
                round_trip_ms, bits_per_second, queue_ms = json.loads(data.splitlines()[-1])
                continue
            site = site_of[source]
            if data[0] >> 4 == 4 and free_at[site] - now <= queue_ms / 1_000:
                free_at[site] = max(free_at[site], now) + 8 * len(data) / bits_per_second
                arrival = free_at[site] + round_trip_ms / 2_000
                heapq.heappush(in_flight, (arrival, next(order), data))
        while in_flight and in_flight[0][0] <= time.monotonic():
            *_, packet = heapq.heappop(in_flight)
            os.write(devices[packet[DESTINATION]], packet)


if __name__ == "__main__":
    hosts = json.loads(sys.argv[1])
    route({int(host): device for host, (device, _) in hosts.items()}, dict(hosts.values()))
