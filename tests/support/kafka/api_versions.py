"""The highest version of each API that a mirror may use, in the releases of Apache Kafka.

tests/conformance/test_mirror_from_kafka_releases.py compares four of them with real brokers.
"""

from __future__ import annotations

from ottla.protocol.api import ApiKey

_RAISED_IN = {
    ApiKey.API_VERSIONS: {"2.1": 2, "2.4": 3, "4.0": 4, "4.4": 5},
    ApiKey.FETCH: {"2.1": 10, "2.3": 11, "2.7": 12, "3.1": 13, "3.7": 16, "4.0": 17, "4.4": 18},
    ApiKey.LIST_OFFSETS: {"2.1": 4, "2.3": 5, "2.8": 6, "3.1": 7, "3.7": 8, "4.0": 10, "4.4": 11},
    ApiKey.METADATA: {"2.1": 7, "2.3": 8, "2.4": 9, "2.8": 11, "3.1": 12, "4.0": 13},
    ApiKey.OFFSET_FETCH: {"2.1": 5, "2.4": 6, "2.6": 7, "3.1": 8, "3.7": 9, "4.4": 10},
    ApiKey.OFFSET_FOR_LEADER_EPOCH: {"2.1": 2, "2.3": 3, "2.8": 4},
    ApiKey.LIST_GROUPS: {"2.1": 2, "2.4": 3, "2.6": 4, "4.0": 5},
    ApiKey.DESCRIBE_GROUPS: {"2.1": 2, "2.3": 3, "2.4": 5, "4.0": 6},
    ApiKey.DESCRIBE_CONFIGS: {"2.1": 2, "2.6": 3, "2.8": 4},
    ApiKey.DESCRIBE_ACLS: {"2.1": 1, "2.6": 2, "3.7": 3},
    ApiKey.INCREMENTAL_ALTER_CONFIGS: {"2.3": 0, "2.4": 1},
    ApiKey.DESCRIBE_CLIENT_QUOTAS: {"2.6": 0, "2.8": 1},
    ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS: {"2.7": 0},
    ApiKey.DESCRIBE_CLUSTER: {"2.8": 0, "3.7": 1, "4.0": 2},
    ApiKey.DESCRIBE_PRODUCERS: {"2.8": 0},
    ApiKey.LIST_TRANSACTIONS: {"3.1": 0, "4.0": 1, "4.4": 2},
    ApiKey.LIST_CONFIG_RESOURCES: {"4.0": 0, "4.4": 1},
    ApiKey.CONSUMER_GROUP_DESCRIBE: {"4.0": 1},
    ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS: {"4.4": 1},
}
RELEASES = sorted({release for steps in _RAISED_IN.values() for release in steps})
"""The table is exact only for these."""


def served_by(release: str) -> dict[ApiKey, int]:
    return {
        key: version
        for key, steps in _RAISED_IN.items()
        for since, version in steps.items()
        if since <= release
    }
