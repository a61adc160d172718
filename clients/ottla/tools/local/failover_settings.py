"""Settings with which producers and consumers leave a silent broker after about three seconds.

A broker that is cut off or has lost power refuses no connection. Only its own time-outs make a
client look for the new leader, and their defaults are 30 to 60 seconds.

An admin client also applies the time-out of a request to operations that may need longer, such as
creating thousands of partitions.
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
