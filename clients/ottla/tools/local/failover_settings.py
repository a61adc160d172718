"""Client settings with which producers and consumers give up on an unresponsive broker after about
three seconds.

If a broker is cut off from the network or has lost power, its clients receive no connection error.
A client looks for the new leader only when its own time-outs expire, and their defaults are 30 to
60 seconds.

These settings do not suit an admin client. It also applies the request time-out to operations that
may need longer, such as creating thousands of partitions.
"""

from __future__ import annotations

from typing import Final

JAVA: Final = {
    "request.timeout.ms": "3000",
    "socket.connection.setup.timeout.ms": "1000",
    "socket.connection.setup.timeout.max.ms": "3000",
}
LIBRDKAFKA: Final = {
    "socket.timeout.ms": "3000",
    "socket.connection.setup.timeout.ms": "3000",
    "topic.metadata.refresh.interval.ms": "3000",
}
PYTHON_PRODUCERS: Final = {"request_timeout_ms": "3000"}
"""Settings for producers of kafka-python and aiokafka. Their consumers need a longer time-out to
join a group.
"""
