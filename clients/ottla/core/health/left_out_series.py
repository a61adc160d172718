"""How a broker reports to `ottla doctor` that its metrics leave out something, or are closed."""

from __future__ import annotations

from typing import Final

LEFT_OUT_SETTING: Final = "ottla.metrics.left.out"
"""A DescribeConfigs that asks for this name receives kinds of series, separated by commas."""
LACKS_TOKEN_SETTING: Final = "ottla.metrics.lack.token"
"""A DescribeConfigs that asks for this name receives "true" if `/metrics` refuses everyone."""
SERIES_BY_KIND: Final = {
    "topics": "the traffic of topics",
    "partitions": "the offsets and sizes of partitions",
    "group_topics": "the lag of consumer groups",
    "group_partitions": "the lag of consumer groups per partition",
    "share_deliveries": "the deliveries of share groups",
    "share_lags": "the lag of share groups",
    "clients": "the metrics that clients push",
}
